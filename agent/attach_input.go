package agent

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"warden/executor"
	"warden/internal/chans"
)

// cutOffFor is how long the input of a lost client stays open while its program is being killed.
const cutOffFor = 30 * time.Second

// onlyInput is a client's input to a program whose input ends with that client. An executor cannot
// tell such a program that its input has broken off.
type onlyInput struct {
	t     *task
	from  io.Reader
	begun atomic.Bool // the executor has taken some of the input
}

func (in *onlyInput) Read(p []byte) (int, error) {
	n, err := in.from.Read(p)
	if n > 0 {
		in.begun.Store(true)
	}
	if errors.Is(err, io.EOF) {
		in.t.inputEnded.Store(true)
	}
	return n, err
}

// killIfCutOff kills the program if it has got only a part of its input, which it would otherwise
// take for the whole. Call it when the client is lost, and before the executor detaches the client.
// life is the context of the agent.
func (in *onlyInput) killIfCutOff(life context.Context) {
	t := in.t
	if !in.begun.Load() || t.inputEnded.Load() {
		return
	}
	// A daemon that is stopping still sends the signal.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(life), cutOffFor)
	defer cancel()
	if executor.Await(ctx, t.begun) != nil || t.exec == nil || chans.IsClosed(t.exited) {
		return
	}
	t.a.mu.Lock()
	t.signals.cutOff = true
	t.a.mu.Unlock()
	if err := t.kill(ctx); err != nil {
		t.a.cfg.Logger.Warn("failed to kill a task whose input was cut off", "task_id", t.id, "error", err)
		return
	}
	select {
	case <-t.exited:
	case <-life.Done():
	case <-ctx.Done():
	}
}
