package readapi

import (
	"context"
	"encoding/json"
	"errors"
	"os"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/internal/sandbox"
)

// feed holds what the child has yet to learn. Server.mu guards it.
type feed struct {
	supervisor *sandbox.Supervisor // nil before the first socket, and after Stop
	follows    bool                // a child runs, and needs only the changes
	changes    []sandbox.Message
}

// say queues a message for the child. If no child runs, the next one gets the whole state instead.
func (f *feed) say(what byte, data []byte, files ...*os.File) {
	if f.follows {
		f.changes = append(f.changes, sandbox.Message{Data: append([]byte{what}, data...), Files: files})
	}
	if f.supervisor != nil {
		f.supervisor.Wake()
	}
}

func (f *feed) saySets(sets ...*api.ViewSet) {
	for _, set := range sets {
		data, _ := proto.Marshal(set) // the set has arrived in this encoding
		f.say(saySet, data)
	}
}

func (f *feed) sayClear(refusal error) {
	var data []byte
	if refusal != nil {
		// If Marshal fails, the child still forgets the view.
		data, _ = proto.Marshal(api.Detail(refusal))
	}
	f.say(sayClear, data)
}

// supervise keeps a child running while a task has a socket. The caller holds mu.
func (s *Server) supervise() {
	if s.feed.supervisor != nil {
		return
	}
	s.feed.supervisor = sandbox.Supervise(program, s.cfg.Logger, sandbox.Timing{}, sandbox.Work{
		Needed: func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return len(s.sockets) > 0
		},
		Feed: func(c *sandbox.Child) error {
			for _, m := range s.unsaid() {
				// A socket is closed if its task has ended in the meantime.
				if _, err := c.Call(m); err != nil && !errors.Is(err, sandbox.ErrFileClosed) {
					return err
				}
			}
			return nil
		},
		Forget: func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.feed.follows, s.feed.changes = false, nil
		}})
}

// unsaid returns the messages that bring the child up to date. A new child gets the sockets last,
// so that it answers the waiting requests from the whole view.
func (s *Server) unsaid() (messages []sandbox.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := &s.feed
	if !f.follows {
		f.follows = true
		// Marshal cannot fail, because a node has only strings.
		self, _ := json.Marshal(node{s.cfg.NodeID, s.cfg.ClusterID, s.cfg.Version})
		f.say(sayNode, self)
		f.sayClear(s.refusal)
		f.saySets(s.view.Sets(s.zone)...)
		for taskID, socket := range s.sockets {
			f.say(saySocket, []byte(taskID), socket)
		}
	}
	messages, f.changes = f.changes, nil
	return messages
}

// awaitChild returns when the child has all changes so far, when no child works, or when ctx ends.
// The caller must not hold mu.
func (s *Server) awaitChild(ctx context.Context) {
	s.mu.Lock()
	supervisor, follows := s.feed.supervisor, s.feed.follows
	s.mu.Unlock()
	if supervisor != nil && follows {
		_ = supervisor.Sync(ctx) // the supervisor reports its failures
	}
}
