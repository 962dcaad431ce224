package workloadapi

import (
	"errors"
	"fmt"
	"net"
	"os"

	"google.golang.org/grpc"

	"warden/internal/fairshare"
)

// verb is the argument that makes the program run as the child.
const verb = "internal-workload-api"

// canServe is true if this program has called Main.
var canServe bool

// Main runs the child if args ask for it. In this case Main does not return.
func Main(args []string) (handled bool) {
	canServe = true
	if len(args) != 2 || args[1] != verb {
		return false
	}
	fmt.Fprintln(os.Stderr, serveTasks())
	os.Exit(1)
	return true
}

// serveTasks is the child's main function. Standard input is the link to the daemon.
func serveTasks() error {
	l, err := openLink(os.Stdin)
	if err != nil {
		return fmt.Errorf("only the daemon can start this process: %w", err)
	}
	if err := isolate(); err != nil {
		return err
	}
	c := &child{grpc: newGRPCServer(), endpoints: map[string]*endpoint{}}
	c.conns.Size, c.calls.Size = connsShared, callsShared
	return l.answer(c.apply)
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
	next, err := parseCredentials(r.files)
	if err != nil {
		return err
	}
	old := e.current.Swap(next)
	close(old.replaced)
	old.key.Wipe()
	return nil
}
