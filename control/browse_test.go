package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// browse returns all lines of a list.
func browse(ctx context.Context, s api.ControlServer, r *api.BrowseRequest) (lines []*api.Line, err error) {
	err = s.Browse(r, &stream[api.BrowseReply]{ctx: ctx, send: func(reply *api.BrowseReply) error {
		lines = append(lines, reply.Lines...)
		return nil
	}})
	return lines, api.FromError(err)
}

func TestBrowseRefuses(t *testing.T) {
	w := newWorld(t)
	_, err := browse(t.Context(), w.As(nil), &api.BrowseRequest{Kind: api.Kind_KIND_NODE})
	wantError(t, "Browse by nobody", err, warden.CodeDenied)
	for what, r := range map[string]*api.BrowseRequest{
		"no list":     {Kind: api.Kind_KIND_TOKEN},
		"no filter":   {Kind: api.Kind_KIND_SECRET, Filters: []*api.Filter{{Key: strings.Repeat("value", 1000)}}},
		"such part":   {Kind: api.Kind_KIND_SERVICE, Nodes: []string{"n"}},
		"has no such": {Kind: api.Kind_KIND_NODE, Services: []string{"s"}},
	} {
		_, err := browse(t.Context(), w.As(root), r)
		wantError(t, fmt.Sprintf("Browse(%.100v)", r), err, warden.CodeInvalid, what)
		if len(err.Error()) > 200 {
			t.Errorf("the refusal has %d bytes", len(err.Error()))
		}
	}
}

// A listed task has only the fields that lists show, but the filters also work on the other fields.
func TestBrowseTasks(t *testing.T) {
	box := worker("box")
	web := storetest.Service("web", "default")
	web.Spec.Task.Env, web.Spec.Task.Labels = []string{"A=b"}, map[string]string{"tier": "front"}
	older := storetest.Placed(storetest.Task(web, 1), box.Id)
	web.Spec = api.Clone(web.Spec)
	web.Spec.Task.Image, web.Spec.Replicas = "host", 3
	web.Spec.Task.Command = []string{"new"}
	failed := storetest.Task(web, 2)
	failed.DesiredState, failed.Status = api.TaskState_TASK_SHUTDOWN, &api.TaskStatus{State: api.TaskState_TASK_FAILED, ExitCode: 3}
	waits := storetest.Task(web, 3)
	w := newWorld(t, box, web, older, failed, waits)
	for want, r := range map[string]*api.BrowseRequest{
		"web.1 box false, web.2  true, web.3  true": {},
		"web.1 box false":  {Nodes: []string{box.Id}},
		"web.2  true":      {Troubled: true},
		"web.1 box false ": {Filters: []*api.Filter{{Key: "node", Values: []string{"nowhere", "box"}}, {Key: "label", Values: []string{"tier=front"}}}},
		"":                 {Filters: []*api.Filter{{Key: "label", Values: []string{"tier=back"}}}},
	} {
		r.Kind = api.Kind_KIND_TASK
		lines, err := browse(t.Context(), w.As(root), r)
		var got []string
		for _, l := range lines {
			x := l.Object.GetTask()
			got = append(got, fmt.Sprint(x.Name(), " ", l.Hostname, " ", l.GetCurrent()))
			if len(x.Spec.Env)+len(x.Spec.Command) > 0 {
				t.Errorf("the line of %s has its environment or command", x.Name())
			}
		}
		if text := strings.Join(got, ", "); err != nil || text != strings.TrimSpace(want) {
			t.Errorf("Browse(%v) = %q, %v, want %q", r, text, err, want)
		}
	}
	if x := w.store.View().Task(older.Id); !slices.Equal(x.Spec.Env, []string{"A=b"}) {
		t.Errorf("after a list the record's environment is %q", x.Spec.Env)
	}
}

// A follower catches up with the leader before it answers, and reports the states of nodes as the
// leader sees them.
func TestBrowseOnFollower(t *testing.T) {
	box := worker("box")
	leader := newWorld(t, box)
	leader.cluster.liveness[box.Id] = api.Liveness_LIVENESS_DOWN
	asked, behind := 0, uint64(0)
	s := follower(t, func(ctx context.Context, f *api.ForwardRequest) (*api.ForwardReply, error) {
		asked++
		reply, err := leader.runOn(ctx, f)
		if err != nil || behind == 0 {
			return reply, err
		}
		var list api.ListReply
		if err := proto.Unmarshal(reply.Reply, &list); err != nil {
			return nil, err
		}
		list.Index += behind
		reply.Reply, err = proto.Marshal(&list)
		return reply, err
	}, box)
	states := func(r *api.BrowseRequest) (out []api.Liveness, err error) {
		lines, err := browse(t.Context(), s.As(root), r)
		for _, l := range lines {
			out = append(out, l.Node.GetLiveness())
		}
		return out, err
	}
	if got, err := states(&api.BrowseRequest{Kind: api.Kind_KIND_NODE, Local: true}); err != nil || asked > 0 || !slices.Equal(got, []api.Liveness{api.Liveness_LIVENESS_UNKNOWN}) {
		t.Errorf("Browse with local = %v, %v, after asking the leader %d times", got, err, asked)
	}
	if got, err := states(&api.BrowseRequest{Kind: api.Kind_KIND_NODE}); err != nil || !slices.Equal(got, []api.Liveness{api.Liveness_LIVENESS_DOWN}) {
		t.Errorf("Browse on a follower = %v, %v, want what the leader sees", got, err)
	}
	behind = 1000
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	lines, err := browse(ctx, s.As(root), &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE})
	if len(lines) > 0 || !api.Transient(err) {
		t.Errorf("Browse on a follower that is behind = %v, %v, want a transient error", lines, err)
	}
}

// A follower's status has the leader's view of every node, even if the nodes' records do not fit
// into one message.
func TestStatusOfManyNodes(t *testing.T) {
	const nodes = 2100
	var records []store.Record
	for i := range nodes {
		n := worker(fmt.Sprintf("w%04d", i))
		n.Leaf = make([]byte, 2000)
		n.Description = &api.NodeDescription{SecretMounts: "bind"} // a note on each
		records = append(records, n)
	}
	leader := newWorld(t, records...)
	for _, r := range records {
		leader.cluster.liveness[r.GetId()] = api.Liveness_LIVENESS_READY
	}
	reply, err := call(t.Context(), follower(t, leader.runOn, records...), "Status", &api.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	r := reply.(*api.StatusReply)
	if r.WorkersReady != nodes || len(r.Notes) > 200 || !strings.Contains(strings.Join(r.Notes, "\n"), "and 2000 more") {
		t.Errorf("status of %d nodes: %d workers ready, %d notes, unwell: %.300q", nodes, r.WorkersReady, len(r.Notes), r.Unwell)
	}
}
