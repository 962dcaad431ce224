package control_test

import (
	"context"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store/storetest"
)

// operator is the manager's end of a call of Exec whose caller sends its input and then waits.
type operator struct {
	grpc.ServerStream
	ctx   context.Context
	input []*api.ExecInput
	exit  *api.ExecExit
}

func (o *operator) Context() context.Context       { return o.ctx }
func (o *operator) Send(out *api.ExecOutput) error { o.exit = out.GetExit(); return nil }

func (o *operator) Recv() (*api.ExecInput, error) {
	if len(o.input) == 0 {
		return nil, io.EOF
	}
	in := o.input[0]
	o.input = o.input[1:]
	return in, nil
}

// scriptedNode is the manager's end of a call to a node that sends its output and then hangs.
type scriptedNode struct {
	grpc.ClientStream
	ctx    context.Context
	output []*api.ExecOutput
}

func (*scriptedNode) Send(*api.ExecInput) error { return nil }
func (*scriptedNode) CloseSend() error          { return nil }

func (n *scriptedNode) Recv() (*api.ExecOutput, error) {
	if len(n.output) == 0 {
		<-n.ctx.Done()
		return nil, n.ctx.Err()
	}
	out := n.output[0]
	n.output = n.output[1:]
	return out, nil
}

// openScripted is a Config.OpenExec. The program "away" finds no session, "hang" never ends, and
// any other program exits with a code that no process can have.
func openScripted(ctx context.Context, _ string, start *api.ExecStart) (*api.ExecCall, error) {
	output := []*api.ExecOutput{{}, {Of: &api.ExecOutput_Exit{Exit: &api.ExecExit{Code: 256, Error: strings.Join(start.Command, " ")}}}}
	switch strings.Join(start.Command, " ") {
	case "away":
		return nil, warden.Errorf(warden.CodeUnavailable, "", "no manager can reach the node")
	case "hang":
		output = output[:1]
	}
	return api.OpenExec(ctx, func(ctx context.Context, _ ...grpc.CallOption) (grpc.BidiStreamingClient[api.ExecInput, api.ExecOutput], error) {
		return &scriptedNode{ctx: ctx, output: output}, nil
	}, start, 0)
}

func execOn(t *testing.T, s *control.Server, start *api.ExecStart, more ...*api.ExecInput) (*api.ExecExit, error) {
	o := &operator{ctx: t.Context(), input: append([]*api.ExecInput{{Of: &api.ExecInput_Start{Start: start}}}, more...)}
	err := s.As(root).Exec(o)
	return o.exit, api.FromError(err)
}

// Exec returns the command's exit code, or an error that names the cause. The log shows the real
// caller and the program, but no password from the arguments or the environment.
func TestExec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, old := worker("w1"), worker("old")
		w1.Description, old.Description = &api.NodeDescription{ApplyVersion: warden.OldestVersion}, &api.NodeDescription{ApplyVersion: warden.OldestVersion - 1}
		web := storetest.Service("web", warden.DefaultZone)
		runs, ended, onOld, waits := storetest.Placed(storetest.Task(web, 1), w1.Id), storetest.Placed(storetest.Task(web, 2), w1.Id), storetest.Placed(storetest.Task(web, 3), old.Id), storetest.Task(web, 4)
		ended.Status.State = api.TaskState_TASK_FAILED
		w := newWorld(t, w1, old, web, runs, ended, onOld, waits)
		// Commands are logged even if the daemon logs only errors.
		w.config.OpenExec, w.config.Logger = openScripted, slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelError}))
		s := control.New(w.config)
		in := func(task string, words ...string) *api.ExecStart {
			return &api.ExecStart{Reference: task, Command: words}
		}

		start := in(runs.Id[:8], "mysql", "-phunter2")
		start.Env, start.Caller = []string{"PASSWORD=hunter2"}, &api.Actor{Kind: "uid", Name: "1234"}
		if exit, err := execOn(t, s, start); exit.GetCode() != 255 || err != nil {
			t.Errorf("Exec(mysql) = %v, %v, want the exit code 255", exit, err)
		}
		for _, c := range []struct {
			what  string
			start *api.ExecStart
			code  warden.Code
			text  string
		}{
			{"no start", nil, warden.CodeInvalid, "names no program"},
			{"a relative folder", &api.ExecStart{Reference: runs.Id, Command: []string{"sh"}, Workdir: "srv"}, warden.CodeInvalid, "not absolute"},
			{"a variable without a name", &api.ExecStart{Reference: runs.Id, Command: []string{"sh"}, Env: []string{"hunter2"}}, warden.CodeInvalid, "KEY=VALUE"},
			{"a huge terminal", &api.ExecStart{Reference: runs.Id, Command: []string{"sh"}, Terminal: &api.TerminalSize{Rows: 1 << 16}}, warden.CodeInvalid, "65535"},
			{"a huge command", in(runs.Id, "sh", strings.Repeat("x", 256<<10)), warden.CodeTooLarge, "262144"},
			{"an unknown task", in("nothing", "sh"), warden.CodeNotFound, "service ps"},
			{"an ended task", in(ended.Id, "sh"), warden.CodeConflict, "task web.2 on node w1: the task has ended"},
			{"a task without a node", in(waits.Id, "sh"), warden.CodeConflict, "has no node"},
			{"an old node", in(onOld.Id, "sh"), warden.CodeUnsupported, "upgrade Warden on that node"},
			{"a node without a session", in(runs.Id, "away"), warden.CodeUnavailable, "the command has not run"},
			{"a node that falls silent", in(runs.Id, "hang"), warden.CodeUnavailable, "the connection to the node was lost"},
		} {
			_, err := execOn(t, s, c.start)
			wantError(t, "Exec with "+c.what, err, c.code, c.text)
		}
		_, err := execOn(t, s, in(runs.Id, "hang"), &api.ExecInput{Of: &api.ExecInput_Stdin{Stdin: make([]byte, api.ExecChunkMax+1)}})
		wantError(t, "Exec with a chunk over the limit", err, warden.CodeTooLarge)

		var hanging sync.WaitGroup
		for range 256 {
			hanging.Go(func() { execOn(t, s, in(runs.Id, "hang")) })
		}
		synctest.Wait()
		_, err = execOn(t, s, in(runs.Id, "sh"))
		wantError(t, "one more Exec", err, warden.CodeLimited)
		hanging.Wait()

		do[*api.ChangeReply](t, s, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", ExecForbidden: new(true)})
		do[*api.ChangeReply](t, s, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", CapabilityAdd: []string{"NET_ADMIN"}})
		_, err = execOn(t, s, in(runs.Id, "bash"))
		wantError(t, "Exec in a zone that forbids it", err, warden.CodeWrongZone, `zone "default" forbids exec`)
		do[*api.ChangeReply](t, s, "UpdateZone", &api.UpdateZoneRequest{Reference: "default", ExecForbidden: new(false)})
		if _, err := execOn(t, s, in(runs.Id, "sh")); err != nil {
			t.Errorf("Exec after the zone has allowed it = %v", err)
		}

		log, who := w.log.String(), "subject=uid:0 via=here task_id="+runs.Id
		for message, program := range map[string]string{"began exec": "mysql", "ended exec": "mysql", "refused exec": "bash"} {
			if !regexp.MustCompile(message + `" exec_id=\w+ ` + who + " program=" + program).MatchString(log) {
				t.Errorf("the log has no line %q with %s and the program %s", message, who, program)
			}
		}
		if strings.Contains(log, "hunter2") || strings.Contains(log, "uid:1234") {
			t.Error("the log shows a password, or the caller that the request claims")
		}
	})
}

func TestANewZoneCanForbidExec(t *testing.T) {
	create := &api.CreateZoneRequest{Name: "vault", TaskPolicy: &api.TaskPolicy{ExecForbidden: true}}
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "CreateZone", create)
	if got := w.store.View().Zone("vault").GetTaskPolicy(); !got.GetExecForbidden() {
		t.Errorf("the policy of the new zone = %v, want exec forbidden", got)
	}
}
