package readapi

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"os"
	"sync"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/dockerapi"
	"warden/internal/sandbox"
	"warden/zoneview"
)

var program = &sandbox.Program{Kind: sandbox.ReadAPI, Serve: serveTasks}

// Main runs the child that answers tasks, if args ask for it. In this case Main does not return. A
// program that does not call Main answers tasks in its own process.
func Main(args []string) (handled bool) { return program.Main(args) }

// The first byte of a message to the child says what the rest is.
const (
	sayNode  byte = iota // a node, as JSON
	saySet               // an api.ViewSet
	sayClear             // the refusal for zoneview.Copy.Clear as an api.ErrorDetail, or nothing
	// a task's ID; the message has the task's socket unless the task has ended
	saySocket
)

// node is the part of Config that the child needs.
type node struct{ ID, ClusterID, Version string }

// child holds the state of the child process.
type child struct {
	fail    func(error) // ends the child, so that the daemon replaces it
	node    node
	view    zoneview.Copy
	sockets map[string]func() // by task ID; the function stops serving the socket
}

// serveTasks is the child's main function.
func serveTasks(daemon *sandbox.Link) error {
	failed, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	defer context.AfterFunc(failed, daemon.Close)()
	c := &child{fail: fail, sockets: map[string]func(){}}
	defer func() {
		for _, stop := range c.sockets {
			stop()
		}
	}()
	err := daemon.Answer(func(m sandbox.Message) (sandbox.Message, error) { return sandbox.Message{}, c.apply(m) })
	return cmp.Or(context.Cause(failed), err)
}

func (c *child) apply(m sandbox.Message) error {
	switch data := m.Data[1:]; m.Data[0] {
	case sayNode:
		return json.Unmarshal(data, &c.node)
	case saySet:
		set := &api.ViewSet{}
		if err := proto.Unmarshal(data, set); err != nil {
			return err
		}
		return c.view.Apply(set, set.GetZone())
	case sayClear:
		var refusal error
		if len(data) > 0 {
			detail := &api.ErrorDetail{}
			if err := proto.Unmarshal(data, detail); err != nil {
				return err
			}
			refusal = detail.Err()
		}
		c.view.Clear(refusal)
	case saySocket:
		taskID := string(data)
		if stop := c.sockets[taskID]; stop != nil {
			stop()
			delete(c.sockets, taskID)
		}
		if len(m.Files) > 0 {
			return c.serve(taskID, m.Files[0])
		}
	}
	return nil
}

// serve starts to answer on a task's socket.
func (c *child) serve(taskID string, socket *os.File) error {
	l, err := net.FileListener(socket)
	if err != nil {
		return err
	}
	caller := &dockerapi.Caller{ID: "task:" + taskID, Source: &c.view, Self: c.self}
	// If requests were logged, one task could have the child replaced for flooding its parent.
	server := dockerapi.NewServer(dockerapi.Config{Version: c.node.Version, Logger: slog.New(slog.DiscardHandler),
		Accept: func(ctx context.Context, _ net.Conn) (context.Context, *dockerapi.Caller, error) {
			return ctx, caller, nil
		}})
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { // ends with ctx
		if err := server.Serve(ctx, l); err != nil {
			c.fail(err)
		}
	})
	c.sockets[taskID] = func() { cancel(); serving.Wait() }
	return nil
}

// self describes this node as far as the view does.
func (c *child) self() *api.InfoReply {
	n := c.view.Node(c.node.ID)
	return &api.InfoReply{NodeId: c.node.ID, ClusterId: c.node.ClusterID, Role: n.GetRole(), Hostname: n.GetHostname(),
		Description: n.GetDescription()}
}
