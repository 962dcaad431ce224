package dockerapi

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"warden"
	"warden/api"
	"warden/internal/chans"
)

// relay starts a call that the node has accepted, and passes input, terminal sizes and output on
// until the program or command has ended. inputEnded is called when the client has no more input
// or has detached. It reports whether the node is to close the standard input, which a detach never
// does. If inputEnded is nil, the client's input is dropped.
func (c *console) relay(call *api.ExecCall, size *terminal, inputEnded func() bool) (*api.ExecExit, error) {
	defer call.Close()
	go c.feed(call, size, inputEnded) // ends with the call
	for {
		out, err := call.Recv()
		if err != nil || out.GetExit() != nil {
			return out.GetExit(), err
		}
		if err := c.write(frameStdout, out.GetStdout()); err != nil {
			return nil, err
		}
		if err := c.write(frameStderr, out.GetStderr()); err != nil {
			return nil, err
		}
	}
}

// feed is the part of relay that sends to the node.
func (c *console) feed(call *api.ExecCall, size *terminal, inputEnded func() bool) {
	send := func(data []byte) {
		for chunk := range slices.Chunk(data, api.ExecChunkMax) {
			call.Send(&api.ExecInput{Of: &api.ExecInput_Stdin{Stdin: chunk}})
		}
	}
	call.Send(&api.ExecInput{})
	for input := c.input; ; {
		select {
		case <-call.Done():
			return
		case <-size.changed:
			call.Send(&api.ExecInput{Of: &api.ExecInput_Resize{Resize: size.get()}})
		case data, more := <-input:
			if !more {
				input = nil
			}
			switch {
			case inputEnded == nil:
			case more:
				data, detaches := c.keys.pass(data)
				if detaches {
					c.detach() // before the wait for the node, during which the client may hang up
				}
				send(data)
				if detaches {
					inputEnded()
					inputEnded = nil
				}
			default:
				send(c.keys.held)
				if inputEnded() {
					call.Send(&api.ExecInput{Of: &api.ExecInput_StdinClosed{StdinClosed: true}})
				}
			}
		}
	}
}

// terminal holds the size of a client's terminal, which arrives in requests of its own. Safe for
// concurrent use.
type terminal struct {
	changed chan struct{} // holds a value if the size is new

	mu   sync.Mutex // guards size
	size *api.TerminalSize
}

// newTerminal returns a terminal of the given size, which may be nil.
func newTerminal(size *api.TerminalSize) *terminal {
	return &terminal{changed: make(chan struct{}, 1), size: size}
}

func (t *terminal) get() *api.TerminalSize {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.size
}

func (t *terminal) set(size *api.TerminalSize) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.size = size
	chans.Notify(t.changed)
}

// terminalSize returns the size in the query of a resize request.
func (r *request) terminalSize() (*api.TerminalSize, error) {
	rows, rowsErr := strconv.ParseUint(r.query("h"), 10, 16)
	columns, columnsErr := strconv.ParseUint(r.query("w"), 10, 16)
	if rowsErr != nil || columnsErr != nil {
		return nil, dockerError(http.StatusBadRequest, "invalid terminal size: the height '%s' and the width '%s' must be numbers from 0 to %d",
			warden.Clip(r.query("h")), warden.Clip(r.query("w")), math.MaxUint16)
	}
	return &api.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}, nil
}
