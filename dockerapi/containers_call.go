package dockerapi

import (
	"context"
	"io"
	"net/http"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// taskMethod is a method of Control that follows the steps of Exec.
type taskMethod func(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[api.ExecInput, api.ExecOutput], error)

// taskCall is a call that a container's node has begun to serve. Reading it gives the output.
type taskCall struct {
	*api.ExecCall
	unread []byte
	err    error // io.EOF if the call has succeeded
}

// hasProgram reports whether the container's task has been started, and has not ended.
func (c *container) hasProgram() bool {
	state := c.task.GetStatus().GetState()
	return state >= api.TaskState_TASK_STARTING && !state.Ended()
}

// openTask makes a call about the running task of c. The caller must close the call. The request
// counts as a stream from here on, because a node or a task can keep it waiting.
func (r *request) openTask(c *container, method taskMethod, start *api.ExecStart) (*taskCall, error) {
	if !c.hasProgram() {
		return nil, dockerError(http.StatusConflict, "container %s is not running", c.id())
	}
	if err := r.becomeStream(); err != nil {
		return nil, err
	}
	start.Reference = c.task.GetId()
	call, err := api.OpenExec(r.ctx, method, start, 0)
	if err != nil {
		return nil, api.FromError(err)
	}
	call.Send(&api.ExecInput{}) // If the call has ended, Read says why.
	return &taskCall{ExecCall: call}, nil
}

func (c *taskCall) Read(p []byte) (int, error) {
	for len(c.unread) == 0 {
		if c.err != nil {
			return 0, c.err
		}
		out, err := c.Recv()
		c.unread, c.err = out.GetStdout(), api.FromError(err)
		if exit := out.GetExit(); exit.GetCode() != 0 {
			c.err = warden.Errorf(warden.CodeInternal, "", "the node has ended the request with code %d", exit.Code)
		} else if exit != nil {
			c.err = io.EOF
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}
