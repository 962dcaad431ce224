package names

import (
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/sandbox"
	"warden/network/vetted"
)

// The first byte of a request to the child is its kind.
const (
	takeSupply  = iota // the file is the link on which the child asks for sockets
	takeCharter        // the data is the result of vetted.Charter.Names
	takeSet            // the data is a result of the function changes
	serveTask          // the data is a profile in JSON; the files are the sockets for UDP and TCP
	stopTask           // the data is a task's ID
)

const (
	// filesMax limits the child's open files. It allows for connsMax connections, and for
	// queriesMax queries to three resolvers. It is below the 28,232 ephemeral ports of Linux.
	filesMax = 20_000
	coresMax = 8
	largeSet = 1 << 20 // after a set of this many bytes, the child gives its garbage back at once
)

var program = &sandbox.Program{Kind: sandbox.DNS, Serve: runChild}

// Main runs the child of a [Confined] server if args ask for it. In this case it does not return.
func Main(args []string) (handled bool) {
	if len(args) > 1 && args[1] == program.Kind.Verb { // Program.Prepare may run in the parent.
		runtime.GOMAXPROCS(min(runtime.NumCPU(), coresMax))
		// This fails only if the limit is lower already.
		_ = unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: filesMax, Max: filesMax})
	}
	return program.Main(args)
}

// child is a Server that follows the requests of a Confined.
type child struct {
	server *Server
	stock  stock
}

func runChild(parent *sandbox.Link) error {
	c := &child{server: New(Config{}), stock: stock{failed: parent.Close, batches: map[source]*batch{}}}
	defer c.stock.close()
	defer c.server.Close()
	return parent.Answer(func(m sandbox.Message) (sandbox.Message, error) { return sandbox.Message{}, c.handle(m) })
}

func (c *child) handle(m sandbox.Message) (err error) {
	switch kind, data := m.Data[0], m.Data[1:]; kind {
	case takeSupply:
		c.stock.parent, err = sandbox.Open(m.Files[0])
	case takeCharter:
		var charter api.PlaneCharter
		if err = proto.Unmarshal(data, &charter); err == nil {
			c.server.Reserve(vetted.NewCharter(&charter).Reserves)
		}
	case takeSet:
		if err = c.takeSet(data); len(data) >= largeSet {
			go debug.FreeOSMemory() // ends after one collection
		}
	case serveTask:
		var p profile
		if err = json.Unmarshal(data, &p); err == nil {
			c.server.Stop(p.ID) // The task may have a new namespace.
			c.server.mu.Lock()
			defer c.server.mu.Unlock()
			err = c.server.start(p, m.Files[0], m.Files[1], c.stock.dialer(p), c.stock.discard)
		}
	case stopTask:
		c.server.Stop(string(data))
	default:
		err = fmt.Errorf("the request has the unknown kind %d", kind)
	}
	return err
}

func (c *child) takeSet(data []byte) error {
	var set api.NetworkSet
	if err := proto.Unmarshal(data, &set); err != nil {
		return err
	}
	if set.Settings != nil { // The egress list may have changed.
		c.stock.discard()
	}
	c.server.knowing.Lock()
	defer c.server.knowing.Unlock()
	c.server.index.take(&set)
	return nil
}
