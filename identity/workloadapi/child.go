package workloadapi

import (
	"errors"
	"net"

	"google.golang.org/grpc"

	"warden/internal/fairshare"
	"warden/internal/sandbox"
)

// filesMax bounds the files of a task, and thus each answer. The most and longest DNS names take
// about 36 KB, and the tokens up to 48 KB.
const filesMax = 128 << 10

var program = &sandbox.Program{Kind: sandbox.WorkloadAPI, Serve: serveTasks}

// Main runs the child if args ask for it. In this case Main does not return.
func Main(args []string) (handled bool) { return program.Main(args) }

// serveTasks is the child's main function.
func serveTasks(daemon *sandbox.Link) error {
	c := &child{grpc: newGRPCServer(), endpoints: map[string]*endpoint{}}
	c.conns.Size, c.calls.Size = connsShared, callsShared
	return daemon.Answer(func(m sandbox.Message) (sandbox.Message, error) { return sandbox.Message{}, c.apply(parseRequest(m)) })
}

// child holds the state of the child process.
type child struct {
	grpc         *grpc.Server
	conns, calls fairshare.Pool
	endpoints    map[string]*endpoint // by task ID
}

func (c *child) apply(r request) error {
	dropped := len(r.files) == 0
	if e := c.endpoints[r.task]; e != nil && (dropped || r.listener != nil) {
		e.Close()
		e.current.Load().key.Wipe()
		delete(c.endpoints, r.task)
	}
	if dropped {
		return nil
	}
	if r.listener != nil {
		l, err := net.FileListener(r.listener)
		if err != nil {
			return err
		}
		e := newEndpoint(l, &c.conns, &c.calls)
		c.endpoints[r.task] = e
		go c.grpc.Serve(e) // ends when the endpoint is closed
	}
	e := c.endpoints[r.task]
	if e == nil {
		return errors.New("the task has no socket")
	}
	if len(r.files) > filesMax {
		return errors.New("the files of the identity are too large")
	}
	next, err := parseCredentials(r.files)
	if err != nil {
		return err
	}
	old := e.current.Swap(next)
	close(old.replaced)
	old.key.Wipe()
	return nil
}
