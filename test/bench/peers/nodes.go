package main

import (
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// member is one simulated node that has joined: a real agent over real TLS whose tasks are nothing.
type member interface {
	// open starts the agent. It runs until the process ends.
	open() error
	// connected reports whether the started agent has a session.
	connected() bool
	state() *nodeState
}

// nodeState is what the nodes of all products have in common.
type nodeState struct {
	id    string
	tasks atomic.Int64 // the tasks that run
}

func (n *nodeState) state() *nodeState { return n }
func (n *nodeState) taskStarted()      { n.tasks.Add(1); live.Add(1); starts.Add(1) }
func (n *nodeState) taskEnded()        { n.tasks.Add(-1); live.Add(-1) }

// Nodes is the service of the process that runs all nodes of a cluster.
type Nodes struct {
	mu  sync.Mutex // guards all
	all []member
}

// JoinArgs says who joins.
type JoinArgs struct {
	Product, Address, Token string
	Dir                     string // for what the nodes keep on their disks
	Nodes, Clients          int
	Addresses               []string // if set, the nodes use these in turn instead of Address
	Open                    bool     // each node starts its agent as soon as it has joined
	Namesakes               bool     // all nodes report the same host name
	Networks                bool     // the nodes can connect tasks to networks
}

func (a JoinArgs) address(number int) string {
	if len(a.Addresses) == 0 {
		return a.Address
	}
	return a.Addresses[number%len(a.Addresses)]
}

func (a JoinArgs) hostname(number int) string {
	if a.Namesakes {
		return "w"
	}
	return fmt.Sprint("w", number)
}

// serveNodes is the child's main. It ends with its standard input.
func serveNodes() {
	keepProfiles("nodes")
	s := rpc.NewServer()
	s.RegisterName("Nodes", &Nodes{})
	s.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{os.Stdin, os.Stdout})
}

// Join has so many nodes join, by so many clients at once, each from no more than the token and an
// address, and returns how long it took.
func (n *Nodes) Join(args JoinArgs, took *time.Duration) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := products[args.Product]
	todo := make(chan int, args.Nodes)
	for i := range args.Nodes {
		todo <- len(n.all) + i
	}
	close(todo)
	var mu sync.Mutex // guards made and failed
	var made []member
	var failed error
	var wg sync.WaitGroup
	start := time.Now()
	for client := range args.Clients {
		wg.Go(func() {
			for i := range todo {
				m, err := p.join(args, i, client)
				if err == nil && args.Open {
					err = m.open()
				}
				mu.Lock()
				if err != nil {
					failed = err
				} else {
					made = append(made, m)
				}
				stop := failed != nil
				mu.Unlock()
				if stop {
					return
				}
			}
		})
	}
	wg.Wait()
	*took = time.Since(start)
	n.all = append(n.all, made...)
	return failed
}

// Open starts the agents of all nodes.
func (n *Nodes) Open(int, *int) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.all {
		if err := m.open(); err != nil {
			return err
		}
	}
	return nil
}

// live counts the tasks that run on all nodes of this process, and starts those that ever ran.
var live, starts atomic.Int64

// Counts describes all nodes together.
type Counts struct{ Sessions, Starts int }

// Counts counts the sessions and the starts of tasks. All agents must have been started.
func (n *Nodes) Counts(_ int, c *Counts) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.all {
		if m.connected() {
			c.Sessions++
		}
	}
	c.Starts = int(starts.Load())
	return nil
}

// Victim is a node that is to be removed.
type Victim struct {
	ID    string
	Tasks int
}

// Victim picks a node that runs tasks, and stops counting it.
func (n *Nodes) Victim(_ int, v *Victim) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, m := range n.all {
		if *v = (Victim{m.state().id, int(m.state().tasks.Load())}); v.Tasks > 0 {
			n.all = slices.Delete(n.all, i, i+1)
			return nil
		}
	}
	return errors.New("no node runs a task")
}

// secretSize is that of each secret.
const secretSize = 100

// wantSecret refuses what is not the value of a secret that the harness wrote.
func wantSecret(value []byte) error {
	if len(value) != secretSize {
		return fmt.Errorf("a task has a secret of %d bytes, want %d", len(value), secretSize)
	}
	return nil
}

// Memory returns the resident memory of this process that is not of files, after a collection.
func (n *Nodes) Memory(_ int, bytes *float64) (err error) {
	debug.FreeOSMemory()
	*bytes, err = procBytes(os.Getpid(), "status", "RssAnon:")
	return err
}

// Collect collects the garbage of all nodes. They share one heap of gigabytes, whose collection
// would add seconds to a short step if it happened to fall into that step. For the same
// reason, it first computes the checksums for the nodes' next greetings.
func (n *Nodes) Collect(int, *int) error {
	for _, node := range n.networked() {
		node.network.greeting()
	}
	runtime.GC()
	return nil
}

// Tasks returns how many tasks run on all nodes.
func (n *Nodes) Tasks(_ int, count *int) error {
	*count = int(live.Load())
	return nil
}

// nodesProcess is the nodes' process, as the harness sees it.
type nodesProcess struct {
	cmd    *exec.Cmd
	client *rpc.Client
	dir    string // in memory
}

// startNodes starts the process. name is that of a new folder in memory for what they keep.
func startNodes(program, name string) (*nodesProcess, error) {
	dir := filepath.Join("/dev/shm", name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	cmd, in, out, err := startChild(program, "nodes", nil)
	if err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	return &nodesProcess{cmd: cmd, dir: dir, client: rpc.NewClient(struct {
		io.Reader
		io.WriteCloser
	}{out, in})}, nil
}

func (n *nodesProcess) stop() {
	n.cmd.Process.Kill()
	n.client.Close()
	n.cmd.Wait()
	os.RemoveAll(n.dir)
}

func (n *nodesProcess) counts() (c Counts, err error) {
	err = n.client.Call("Nodes.Counts", 0, &c)
	return c, err
}

func (n *nodesProcess) collect() error { return n.client.Call("Nodes.Collect", 0, new(int)) }
