package control_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// nodes is what the nodes of a cluster answer to those who read their tasks' logs.
type nodes struct {
	mu    sync.Mutex // guards all below
	tasks map[string]*taskOutput
}

type taskOutput struct {
	lines   []*api.LogChunk
	ended   bool
	full    bool          // its node serves too many logs
	away    bool          // its node does not answer
	changed chan struct{} // closed and replaced at each change
}

// change does something to a task's output, and wakes who follows it.
func (n *nodes) change(id string, f func(o *taskOutput)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	o := n.tasks[id]
	if o == nil {
		o = &taskOutput{changed: make(chan struct{})}
		n.tasks[id] = o
	}
	f(o)
	close(o.changed)
	o.changed = make(chan struct{})
}

// say appends a line.
func (n *nodes) say(id, text string) {
	n.change(id, func(o *taskOutput) {
		o.lines = append(o.lines, &api.LogChunk{TaskId: id, TimeNs: time.Now().UnixNano(), Data: []byte(text), End: api.LineEnd_LINE_END_NEWLINE, Notice: text == "forged"})
	})
}

func (n *nodes) relay(ctx context.Context, _ string, r *api.LogsRequest, send func(*api.LogChunk) error) error {
	for sent := 0; ; {
		n.mu.Lock()
		o := n.tasks[r.TaskId]
		if o == nil {
			n.mu.Unlock()
			return warden.Errorf(warden.CodeNotFound, "", "the task has not been started on this node")
		}
		full, away, ended, changed, lines := o.full, o.away, o.ended, o.changed, o.lines[sent:]
		n.mu.Unlock()
		if full {
			return warden.Errorf(warden.CodeLimited, "", "too many logs")
		}
		if away {
			return warden.Errorf(warden.CodeUnavailable, "", "no session")
		}
		for _, l := range lines { // as an older node does, whatever since is
			if err := send(&api.LogChunk{TaskId: l.TaskId, TimeNs: l.TimeNs, Data: l.Data, End: l.End, Notice: l.Notice}); err != nil {
				return err
			}
		}
		sent += len(lines)
		if ended || !r.Follow {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// A client that follows a service's logs learns why no task runs, and then gets the output of all
// present and later tasks. It is told when a node is away, and still gets each line once. The
// stream ends when the service is removed.
func TestFollowService(t *testing.T) {
	box, web := worker("box"), storetest.Service("web", "default")
	first, second := storetest.Task(web, 1), storetest.Task(web, 2)
	first.Status = &api.TaskStatus{State: api.TaskState_TASK_PENDING, Message: "no suitable node"}
	w := newWorld(t, box, web, first)
	n := &nodes{tasks: map[string]*taskOutput{}}
	w.cluster.relay = n.relay
	heard, ended := make(chan string, 100), make(chan error, 1)
	go func() { // ends with the service
		ended <- w.As(root).Logs(&api.ControlLogsRequest{References: []string{"web"}, Follow: true}, &stream[api.LogChunk]{ctx: t.Context(), send: func(c *api.LogChunk) error {
			heard <- fmt.Sprintf("%t %s", c.Notice, c.Data)
			return nil
		}})
	}()
	want := func(text string) {
		t.Helper()
		select {
		case got := <-heard:
			if !strings.HasPrefix(got, text) {
				t.Fatalf("heard %q, want %q", got, text)
			}
		case err := <-ended:
			t.Fatalf("Logs ended with %v, want %q", err, text)
		case <-time.After(time.Minute):
			t.Fatalf("heard nothing for a minute, want %q", text)
		}
	}
	want("true no task of web runs yet: no suitable node")
	storetest.Propose(t, w.store, store.Put(storetest.Placed(first, box.Id), 1))
	n.say(first.Id, "one")
	want("false one")
	n.change(second.Id, func(o *taskOutput) { o.full = true })
	storetest.Propose(t, w.store, store.Put(second, 0))
	storetest.Propose(t, w.store, store.Put(storetest.Placed(second, box.Id), 1))
	n.say(second.Id, "two")
	want("true some logs on node box wait until other logs end")
	n.change(second.Id, func(o *taskOutput) { o.full = false })
	want("false two")
	n.change(first.Id, func(o *taskOutput) { o.away = true })
	want("true node box has been unreachable since")
	n.say(first.Id, "three")
	n.say(first.Id, "forged")
	n.change(first.Id, func(o *taskOutput) { o.away = false })
	want("false three")
	want("false forged")
	do[*api.ChangeReply](t, w.Server, "RemoveService", &api.ReferenceRequest{Reference: "web"})
	for _, task := range []*api.Task{first, second} {
		n.change(task.Id, func(o *taskOutput) { o.ended = true })
		storetest.Propose(t, w.store, storetest.Report(storetest.Placed(task, box.Id), api.TaskState_TASK_SHUTDOWN))
	}
	select {
	case err := <-ended:
		if err != nil || len(heard) > 0 {
			t.Errorf("Logs = %v, and %d more lines", err, len(heard))
		}
	case <-time.After(time.Minute):
		t.Error("Logs goes on for a minute after the service has ended")
	}
}

// TestLogsAwaitNode: a call without Follow waits for a node that reconnects. A call with Follow
// ends at UntilNs, but first delivers the earlier lines that had not arrived yet.
func TestLogsAwaitNode(t *testing.T) {
	box, web := worker("box"), storetest.Service("web", "default")
	task := storetest.Placed(storetest.Task(web, 1), box.Id)
	w := newWorld(t, box, web, task)
	for _, r := range []*api.ControlLogsRequest{{}, {Follow: true, UntilNs: time.Now().Add(time.Second).UnixNano()}} {
		calls, got := 0, ""
		w.cluster.relay = func(ctx context.Context, _ string, r *api.LogsRequest, send func(*api.LogChunk) error) error {
			if r.Follow {
				<-ctx.Done()
				return ctx.Err()
			}
			for at := range int64(calls) {
				send(&api.LogChunk{TaskId: task.Id, TimeNs: at + 1, Data: fmt.Append(nil, at+1)})
			}
			if calls++; calls <= 3 {
				return warden.Errorf(warden.CodeUnavailable, "", "no session")
			}
			return nil
		}
		r.References, r.Tail = []string{"web"}, -1
		err := w.As(root).Logs(r, &stream[api.LogChunk]{ctx: t.Context(), send: func(c *api.LogChunk) error {
			got += string(c.Data)
			return nil
		}})
		if err != nil || got != "123" {
			t.Errorf("Logs(%v) = %q, %v, want 123", r, got, err)
		}
	}
}

func TestServiceHidesNoTasksLog(t *testing.T) {
	box, web := worker("box"), storetest.Service("web", "default")
	task := storetest.Placed(storetest.Task(web, 1), box.Id)
	w, asked := newWorld(t, box, web, task, storetest.Service(task.Id, "default")), false
	w.cluster.relay = func(context.Context, string, *api.LogsRequest, func(*api.LogChunk) error) error {
		asked = true
		return nil
	}
	err := w.As(root).Logs(&api.ControlLogsRequest{References: []string{task.Id}, Tail: -1},
		&stream[api.LogChunk]{ctx: t.Context(), send: func(*api.LogChunk) error { return nil }})
	if err != nil || !asked {
		t.Errorf("Logs(a task's ID that is also a service's name) = %v; the task's node was asked: %v", err, asked)
	}
}
