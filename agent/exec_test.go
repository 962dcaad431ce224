package agent_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/executor"
	"warden/store"
)

// Exec runs one of these programs. "cat" copies its input and exits with 3. "yes" writes without
// end. "size" prints the terminal's size and the next size. Any other program waits to be killed.
// The task records when each command begins and ends.
func (t *fakeTask) Exec(ctx context.Context, c executor.Command) (executor.Exit, error) {
	t.note("began")
	defer t.note("ended")
	switch c.Args[0] {
	case "cat":
		fmt.Fprint(c.Stderr, c.Args[1:], c.Env, c.Workdir)
		all, err := io.ReadAll(c.Stdin)
		c.Stdout.Write(all)
		return executor.Exit{Code: 3}, err
	case "yes":
		for {
			if _, err := c.Stdout.Write(make([]byte, 4096)); err != nil {
				return executor.Exit{}, err
			}
		}
	case "size":
		fmt.Fprint(c.Stdout, *c.Terminal, <-c.Resize, c.Stdin)
		return executor.Exit{}, nil
	}
	<-ctx.Done()
	return executor.Exit{Code: 137, Signal: "SIGKILL"}, nil
}

// Copy waits to be killed. The task records when each copy begins and ends.
func (t *fakeTask) Copy(ctx context.Context, _ executor.Copy) error {
	t.note("copying")
	defer t.note("ended")
	<-ctx.Done()
	return ctx.Err()
}

func (t *fakeTask) Processes(int) ([]executor.Process, int, error) {
	return []executor.Process{{PID: 1, Command: "init"}}, 0, nil
}

// wantCommands waits until nothing moves, and checks which commands have begun and ended.
func wantCommands(t *testing.T, e *fakeExecutor, taskID, want string) {
	t.Helper()
	synctest.Wait()
	task := e.task(taskID)
	e.mu.Lock()
	defer e.mu.Unlock()
	if got := strings.Join(task.signals, " "); got != want {
		t.Fatalf("commands of the task = %q, want %q", got, want)
	}
}

func command(taskID string, words ...string) *api.ExecStart {
	return &api.ExecStart{Reference: taskID, Command: words, Caller: &api.Actor{Kind: "uid", Name: "1000", Via: "m1"}, Id: "e1"}
}

// outcome reads a call to its end.
func outcome(call *api.ExecCall) (stdout, stderr string, code uint32, err error) {
	defer call.Close()
	for {
		out, err := call.Recv()
		if err != nil || out.GetExit() != nil {
			return stdout, stderr, out.GetExit().GetCode(), api.FromError(err)
		}
		stdout, stderr = stdout+string(out.GetStdout()), stderr+string(out.GetStderr())
	}
}

func input(data []byte) *api.ExecInput { return &api.ExecInput{Of: &api.ExecInput_Stdin{Stdin: data}} }

// inExecCluster runs f in a bubble, with a manager and a node that runs one task.
func inExecCluster(t *testing.T, f func(t *testing.T, c *cluster, taskID string)) {
	synctest.Test(t, func(t *testing.T) {
		var web *api.Task
		c := newCluster(t, func(c *cluster) []*api.Object {
			web = c.task("host")
			return []*api.Object{store.Wrap(web)}
		})
		c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		f(t, c, web.Id)
	})
}

// begin starts a command through the dispatcher.
func (c *cluster) begin(start *api.ExecStart) *api.ExecCall {
	c.t.Helper()
	call, err := c.dispatcher.OpenExec(c.t.Context(), c.node.Id, start)
	if err != nil {
		c.t.Fatalf("OpenExec(%q) = %v", start.Command, err)
	}
	call.Send(&api.ExecInput{})
	return call
}

// A command gets its input, settings and terminal sizes, and its output and exit code come back
// unchanged. A chunk over the limit gives [too-large].
func TestExecStreams(t *testing.T) {
	inExecCluster(t, func(t *testing.T, c *cluster, id string) {
		start := command(id, "cat", "-v")
		start.Env, start.Workdir, start.Stdin = []string{"A=b"}, "/srv", true
		call, chunk := c.begin(start), bytes.Repeat([]byte("\x00\xff\r\n"), api.ExecChunkMax/4)
		for range 3 {
			call.Send(input(chunk))
		}
		call.Send(&api.ExecInput{Of: &api.ExecInput_StdinClosed{StdinClosed: true}})
		if out, errs, code, err := outcome(call); out != strings.Repeat(string(chunk), 3) || errs != "[-v] [A=b]/srv" || code != 3 || err != nil {
			t.Errorf("cat = %d bytes, %q, exit code %d, %v, want the input, its settings and 3", len(out), errs, code, err)
		}

		start = command(id, "size")
		start.Terminal = &api.TerminalSize{Rows: 24, Columns: 80}
		call = c.begin(start)
		call.Send(input([]byte("dropped, because the command has no input")))
		call.Send(&api.ExecInput{Of: &api.ExecInput_Resize{Resize: &api.TerminalSize{Rows: 50, Columns: 132}}})
		if out, _, _, err := outcome(call); out != "{24 80} {50 132} <nil>" || err != nil {
			t.Errorf("size = %q, %v, want both sizes and no input", out, err)
		}

		call = c.begin(command(id, "sleep"))
		call.Send(input(make([]byte, api.ExecChunkMax+1)))
		if _, _, _, err := outcome(call); warden.CodeOf(err) != warden.CodeTooLarge {
			t.Errorf("a chunk over the limit = %v, want [too-large]", err)
		}
	})
}

// Commands whose output nobody reads, or that do not read their input, cost the session neither its
// heartbeats nor its assignments.
func TestExecHoldsNothingUp(t *testing.T) {
	inExecCluster(t, func(t *testing.T, c *cluster, id string) {
		var calls []*api.ExecCall
		for i := range api.ExecsPerNode {
			start := command(id, "sleep")
			if i < 4 {
				start.Command, start.Stdin = []string{"yes"}, true
			}
			call := c.begin(start)
			calls = append(calls, call)
			go func() { // ends with the call
				for start.Stdin && call.Send(input(make([]byte, api.ExecChunkMax))) {
				}
			}()
		}
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, command(id, "sleep")); warden.CodeOf(err) != warden.CodeLimited {
			t.Errorf("one more command = %v, want [limited]", err)
		}
		silent := make(chan error, 1)
		go func() { _, _, _, err := outcome(calls[4]); silent <- err }() // ends with the call
		time.Sleep(2 * time.Minute)
		c.setDesired(id, api.TaskState_TASK_SHUTDOWN)
		c.awaitState(id, api.TaskState_TASK_SHUTDOWN)
		c.mu.Lock()
		if len(c.served) > 0 || len(silent) > 0 {
			t.Errorf("sessions ended with %v, and %d silent commands ended, want neither", c.served, len(silent))
		}
		c.mu.Unlock()
		for _, call := range calls {
			call.Close()
		}
		wantCommands(t, c.exec, id, strings.TrimSpace(strings.Repeat("began ", len(calls))+strings.Repeat("ended ", len(calls))))
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, command(id, "sleep")); warden.CodeOf(err) != warden.CodeConflict {
			t.Errorf("a command in the stopped task = %v, want [conflict]", err)
		}
	})
}

// A running command is killed when its zone forbids exec, and when the node's session ends.
func TestExecIsKilled(t *testing.T) {
	inExecCluster(t, func(t *testing.T, c *cluster, id string) {
		forbid := func(forbidden bool) {
			zone := api.Clone(c.store.View().Zone("default"))
			zone.TaskPolicy = &api.TaskPolicy{ExecForbidden: forbidden}
			c.put(zone)
		}
		call := c.begin(command(id, "yes")) // Nobody reads the output.
		wantCommands(t, c.exec, id, "began")
		forbid(true)
		wantCommands(t, c.exec, id, "began ended")
		if _, _, _, err := outcome(call); warden.CodeOf(err) != warden.CodeWrongZone {
			t.Errorf("a command that runs while its zone forbids exec = %v, want [wrong-zone]", err)
		}
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, command(id, "sleep")); warden.CodeOf(err) != warden.CodeWrongZone {
			t.Errorf("a new command = %v, want [wrong-zone]", err)
		}

		forbid(false)
		call = c.begin(command(id, "sleep"))
		wantCommands(t, c.exec, id, "began ended began")
		c.agent.Redial()
		if _, _, _, err := outcome(call); warden.CodeOf(err) != warden.CodeUnavailable {
			t.Errorf("a command whose session ends = %v, want [unavailable]", err)
		}
		wantCommands(t, c.exec, id, "began ended began ended")
	})
}

// The zone's ban on exec ends a copy and stops new ones at the node. It does not stop top.
func TestNodeTreatsACopyAsExec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost(t)
		h.start()
		client, web := <-h.clients, put("host", 'a')
		sets, err := assign(t, client, &api.AssignmentSet{Sequence: 1, Complete: true, PutTasks: []*api.Task{web}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		ask := func(start *api.ExecStart) (string, error) {
			call, err := api.OpenExec(t.Context(), client.Exec, start, 0)
			if err != nil {
				return "", api.FromError(err)
			}
			call.Send(&api.ExecInput{})
			out, _, _, err := outcome(call)
			return out, err
		}
		files, top, both := command(web.Id), command(web.Id), command(web.Id)
		files.Copy = &api.FileCopy{Direction: api.FileCopy_OUT, Path: "/run/secrets"}
		top.Top, both.Top, both.Copy = true, true, files.Copy
		refused := func(what string, start *api.ExecStart, want warden.Code) {
			if _, err := ask(start); warden.CodeOf(err) != want {
				t.Errorf("%s = %v, want [%s]", what, err, want)
			}
		}
		var running sync.WaitGroup
		running.Go(func() { refused("a copy that runs while its zone forbids exec", files, warden.CodeWrongZone) })
		wantCommands(t, h.exec, web.Id, "copying")
		if err := push(sets, &api.AssignmentSet{Sequence: 2, TaskPolicy: &api.TaskPolicy{ExecForbidden: true}}); err != nil {
			t.Fatal(err)
		}
		running.Wait()
		refused("a new copy", files, warden.CodeWrongZone)
		refused("a copy that also asks for top", both, warden.CodeInvalid)
		wantCommands(t, h.exec, web.Id, "copying ended")
		if out, err := ask(top); err != nil || !strings.Contains(out, "init") {
			t.Errorf("top = %q, %v, want the task's process", out, err)
		}
	})
}

// logBuffer keeps a log. Safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// The node refuses a forbidden command even if a manager has allowed it. It logs each use and
// refusal, even if the daemon logs only errors.
func TestNodeChecksExec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, log := newHost(t), &logBuffer{}
		h.Agent = agent.New(agent.Config{NodeID: self, Zone: func() string { return "default" }, Executor: h.exec, Dial: h.dial, Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))})
		h.start()
		client, web := <-h.clients, put("host", 'a')
		refused := func(what string, start *api.ExecStart, want warden.Code) {
			t.Helper()
			if _, err := api.OpenExec(t.Context(), client.Exec, start, 0); warden.CodeOf(api.FromError(err)) != want {
				t.Errorf("%s = %v, want [%s]", what, err, want)
			}
		}
		refused("a command before the first set", command(web.Id, "sleep"), warden.CodeUnavailable)
		sets, err := assign(t, client, &api.AssignmentSet{Sequence: 1, Complete: true, PutTasks: []*api.Task{web}, TaskPolicy: &api.TaskPolicy{ExecForbidden: true}})
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		refused("a command in a zone that forbids exec", command(web.Id, "mysql -phunter2"), warden.CodeWrongZone)
		if err := push(sets, &api.AssignmentSet{Sequence: 2}); err != nil {
			t.Fatal(err)
		}
		refused("a command in an unknown task", command("other", "PASSWORD=hunter2"), warden.CodeConflict)
		refused("no command", command(web.Id), warden.CodeInvalid)
		refused("a command without a caller", &api.ExecStart{Reference: web.Id, Command: []string{"sleep"}}, warden.CodeDenied)

		start := command(web.Id, "sleep", "hunter2")
		start.Env = []string{"PASSWORD=hunter2"}
		var calls []*api.ExecCall
		for range api.ExecsPerNode {
			call, err := api.OpenExec(t.Context(), client.Exec, start, 0)
			if err != nil {
				t.Fatal(err)
			}
			calls = append(calls, call)
		}
		refused("one more command", start, warden.CodeLimited)
		calls[0].Send(&api.ExecInput{}) // The other commands are only offered, and must not run.
		wantCommands(t, h.exec, web.Id, "began")
		for _, call := range calls {
			call.Close()
		}
		wantCommands(t, h.exec, web.Id, "began ended")

		log.mu.Lock()
		defer log.mu.Unlock()
		who := " exec_id=e1 subject=uid:1000 via=m1 task_id=" + web.Id
		for _, want := range []string{`"refused exec"` + who + " program=mysql…", `"began exec"` + who + " program=sleep arguments=1 variables=1", `"ended exec"` + who, "forbidden=true", "forbidden=false"} {
			if !strings.Contains(log.text.String(), want) {
				t.Errorf("the node's log lacks %q:\n%s", want, &log.text)
			}
		}
		if strings.Contains(log.text.String(), "hunter2") {
			t.Errorf("the node's log shows a password:\n%s", &log.text)
		}
	})
}
