package agent_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/store/storetest"
	"warden/taskspec"
)

// tailBytes is the output that the program "big" leaves behind. It exceeds gRPC's windows.
const tailBytes = 3 << 20

// note records what has happened to the task; see wantCommands.
func (t *fakeTask) note(what string) {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	t.signals = append(t.signals, what)
}

// Attach prints the terminal's sizes and echoes the input. Once the image "big" has ended, Attach
// writes tailBytes, unless the task is removed first. A task that runs out of memory loses output.
func (t *fakeTask) Attach(ctx context.Context, s executor.Streams) (<-chan error, error) {
	done := make(chan error, 1)
	if s.Stdin != nil {
		go func() { // ends with the input
			io.Copy(s.Stdout, s.Stdin)
			t.note("EOF")
		}()
	}
	go func() { // ends with ctx or the task
		if s.Terminal != nil {
			fmt.Fprint(s.Stdout, *s.Terminal)
		}
		for {
			select {
			case size := <-s.Resize:
				fmt.Fprint(s.Stdout, size)
			case <-ctx.Done():
				done <- ctx.Err()
				return
			case <-t.ended:
				for n := 0; t.big && n < tailBytes && t.e.has(t.id); n += api.ExecChunkMax {
					s.Stdout.Write(make([]byte, api.ExecChunkMax))
				}
				if t.exit.OutOfMemory {
					done <- warden.Errorf(warden.CodeConflict, "", "output may be missing")
				} else {
					done <- nil
				}
				return
			}
		}
	}()
	return done, nil
}

// Signal ends the task with SIGINT and SIGKILL, and only records other signals.
func (t *fakeTask) Signal(_ context.Context, name string) error {
	t.note(name)
	if name == "SIGINT" || name == "SIGKILL" {
		t.end(executor.Exit{Code: 128 + taskspec.SignalNumber(name), Signal: name})
	}
	return nil
}

func (t *fakeTask) Exposed(context.Context) ([]string, error) {
	return []string{"53/udp", "80/tcp", "9/sctp"}, nil
}

// inRunCluster runs f in a bubble, with a manager and a node that has no tasks. stop stops the
// agent.
func inRunCluster(t *testing.T, f func(t *testing.T, c *cluster, stop func() error)) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, func(*cluster) []*api.Object { return nil })
		stop := c.run()
		synctest.Wait()
		f(t, c, stop)
	})
}

// container stores a task with the settings, and waits until nothing moves.
func (c *cluster) container(image string, await bool, settings *api.Container) string {
	c.t.Helper()
	task := c.task(image)
	task.AwaitClient, task.Spec.Container = await, settings
	c.assign(task)
	return task.Id
}

// assign stores a new task of the node with its service, and waits until nothing moves.
func (c *cluster) assign(task *api.Task) {
	c.t.Helper()
	service := storetest.Service("s"+task.Id, "default")
	spec := service.Spec.Task
	spec.Image, spec.Container = task.Spec.Image, task.Spec.Container
	service.Spec.Run = &api.Run{AwaitClient: task.AwaitClient}
	task.ServiceId, task.ServiceName, task.Slot, task.SpecVersion, task.Spec = service.Id, service.Spec.Name, 1, service.SpecVersion, spec
	waiting := api.Clone(task)
	waiting.NodeId, waiting.Status = "", storetest.Task(service, 1).Status
	c.put(service, waiting)
	c.put(storetest.Placed(c.store.View().Task(task.Id), c.node.Id))
	synctest.Wait()
}

func (c *cluster) status(id string) *api.TaskStatus {
	synctest.Wait()
	return c.store.View().Task(id).GetStatus()
}

func attachment(taskID string, steers bool) *api.ExecStart {
	start := command(taskID)
	start.Attach, start.Steers = true, steers
	return start
}

// The program waits for a client that may steer it, and a slow client gets all output even though
// the task is removed at once.
func TestAttachBeforeTheProgramRuns(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		task := c.task("big")
		task.AwaitClient = true
		early := make(chan *api.ExecCall)
		// The node has not heard of the task yet.
		go func() { early <- c.begin(attachment(task.Id, false)) }()
		synctest.Wait()
		c.assign(task)
		reader := <-early
		for range 10 { // Waiting tasks take none of the node's slots for starts.
			c.container("host", true, nil)
		}
		if got := c.status(c.container("host", false, nil)); got.State != api.TaskState_TASK_RUNNING {
			t.Errorf("a task behind those that wait for clients has the status %v, want running", got)
		}
		if got := c.status(task.Id); got.State != api.TaskState_TASK_STARTING {
			t.Fatalf("with a client that only reads, the task has the status %v, want starting", got)
		}
		owner := c.begin(attachment(task.Id, true))
		if got := c.status(task.Id); got.State != api.TaskState_TASK_FAILED {
			t.Fatalf("with clients that read nothing, the ended task has the status %v, want failed", got)
		}
		c.remove(task.Id)
		time.Sleep(time.Minute)
		if c.exec.has(task.Id) {
			t.Error("the removed task is still on the node")
		}
		for _, call := range []*api.ExecCall{reader, owner} {
			if out, _, code, err := outcome(call); len(out) != tailBytes || code != 3 || err != nil {
				t.Errorf("a slow client got %d bytes, exit code %d, %v, want %d bytes and 3", len(out), code, err, tailBytes)
			}
		}
	})
}

func TestAttachWithoutAProgram(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		missing := c.container("missing", true, nil)
		if _, _, code, err := outcome(c.begin(attachment(missing, true))); code != 127 || err != nil || c.status(missing).ExitCode != 127 {
			t.Errorf("a missing program gives the exit code %d, %v and the status %v, want 127 in both", code, err, c.status(missing))
		}
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, attachment(missing, true)); warden.CodeOf(err) != warden.CodeConflict || !strings.Contains(err.Error(), "no such program") {
			t.Errorf("attaching to the rejected task = %v, want [conflict] with the reason", err)
		}
		// Heartbeats keep the call open while the image is pulled.
		for image, await := range map[string]bool{"slow": false, "host": true} {
			id := c.container(image, await, nil)
			call := c.begin(attachment(id, false))
			time.AfterFunc(api.ClientWait-time.Second, func() { c.setDesired(id, api.TaskState_TASK_SHUTDOWN) })
			if _, _, _, err := outcome(call); warden.CodeOf(err) != warden.CodeConflict || c.status(id).State != api.TaskState_TASK_SHUTDOWN {
				t.Errorf("a client of %s, which is shut down while it waits, gets %v, want [conflict]", image, err)
			}
		}
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, attachment("unknown", true)); warden.CodeOf(err) != warden.CodeUnavailable {
			t.Errorf("attaching to a task that never arrives = %v, want [unavailable]", err)
		}

		once, open := c.container("host", true, &api.Container{Stdin: api.Stdin_STDIN_ONCE}), c.container("host", true, &api.Container{Stdin: api.Stdin_STDIN_OPEN})
		time.Sleep(api.ClientWait)
		wantCommands(t, c.exec, once, "EOF")
		wantCommands(t, c.exec, open, "")
	})
}

// A program dies before it can take a part of its input for the whole. A client that has sent all
// of its input, or none, leaves the program running.
func TestAttachWithCutOffInput(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		part, end := input([]byte("DELETE FROM t")), &api.ExecInput{Of: &api.ExecInput_StdinClosed{StdinClosed: true}}
		once := &api.Container{Stdin: api.Stdin_STDIN_ONCE}
		for _, k := range []struct {
			settings *api.Container
			sent     []*api.ExecInput
			want     string
		}{
			{once, []*api.ExecInput{part}, "SIGKILL EOF"},
			{once, []*api.ExecInput{part, end}, "EOF"},
			{once, nil, "EOF"},
			{&api.Container{Stdin: api.Stdin_STDIN_ONCE, Tty: true}, []*api.ExecInput{part}, "EOF"},
		} {
			start := attachment(c.container("host", true, k.settings), true)
			start.Stdin = true
			call := c.begin(start)
			for _, in := range k.sent {
				call.Send(in)
			}
			synctest.Wait()
			call.Close()
			got := c.status(start.Reference)
			wantCommands(t, c.exec, start.Reference, k.want)
			if killed := k.want != "EOF"; strings.Contains(got.Error, "its input broke") != killed {
				t.Errorf("after %v and a lost client, the status is %v, want killed = %t", k.sent, got, killed)
			}
		}
	})
}

// Clients take CodeConflict for a task that had ended before they came.
func TestLostOutputIsNoConflict(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		id := c.container("host", false, nil)
		call := c.begin(attachment(id, true))
		synctest.Wait()
		c.exec.task(id).end(executor.Exit{OutOfMemory: true})
		if _, _, _, err := outcome(call); warden.CodeOf(err) != warden.CodeInternal {
			t.Errorf("a client whose output is lost gets %v, want [internal]", err)
		}
	})
}

func TestAttachObeysTheZone(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		id := c.container("host", false, &api.Container{Stdin: api.Stdin_STDIN_OPEN, Tty: true})
		typing, watching := attachment(id, true), attachment(id, false)
		typing.Stdin, typing.Terminal, watching.Terminal = true, &api.TerminalSize{Rows: 24, Columns: 80}, &api.TerminalSize{Rows: 1, Columns: 1}
		typist, watcher := c.begin(typing), c.begin(watching)
		for _, in := range []*api.ExecInput{input([]byte("ls")), {Of: &api.ExecInput_Resize{Resize: &api.TerminalSize{Rows: 50, Columns: 132}}}} {
			synctest.Wait()
			typist.Send(in)
			watcher.Send(in)
		}
		synctest.Wait()
		zone := api.Clone(c.store.View().Zone("default"))
		zone.TaskPolicy = &api.TaskPolicy{ExecForbidden: true}
		c.put(zone)
		if out, _, _, err := outcome(typist); out != "{24 80}ls{50 132}" || warden.CodeOf(err) != warden.CodeWrongZone {
			t.Errorf("the client with input got %q, %v, want its sizes, its input and [wrong-zone]", out, err)
		}
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, typing); warden.CodeOf(err) != warden.CodeWrongZone {
			t.Errorf("a new client with input = %v, want [wrong-zone]", err)
		}

		calls := []*api.ExecCall{watcher}
		for len(calls) < api.AttachesPerNode {
			calls = append(calls, c.begin(watching))
		}
		if _, err := c.dispatcher.OpenExec(t.Context(), c.node.Id, watching); warden.CodeOf(err) != warden.CodeLimited {
			t.Errorf("one more client = %v, want [limited]", err)
		}
		synctest.Wait()
		c.setDesired(id, api.TaskState_TASK_SHUTDOWN)
		for _, call := range calls {
			if out, _, code, err := outcome(call); out != "" || code != 143 || err != nil {
				t.Fatalf("a client that only reads got %q, exit code %d, %v, want no sizes and 143", out, code, err)
			}
		}
	})
}

// Signal returns at once, and a repeated request has its effect once. The status names the
// operator's signal or stop, unless the task crashes much later; a task that does not run gives
// [conflict].
func TestSignal(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, _ func() error) {
		send := func(id string, req *api.SignalRequest) error {
			req.Reference, req.Caller = id, command(id).Caller
			return c.dispatcher.Signal(t.Context(), c.node.Id, req)
		}
		for _, k := range []struct {
			image   string
			req     *api.SignalRequest
			takes   time.Duration
			signals string
			code    int32
			text    string
		}{
			{"host", &api.SignalRequest{Signal: "SIGINT"}, 0, "SIGINT", 130, "ended by SIGINT, after an operator sent SIGINT"},
			{"stubborn", &api.SignalRequest{Stop: true, GraceNs: -1}, warden.StopGraceDefault, "", 143, "after an operator stopped the task"},
			{"host", &api.SignalRequest{Signal: "SIGHUP", Stop: true, GraceNs: int64(time.Minute)}, time.Minute, "SIGHUP SIGKILL", 137, "ended by SIGKILL, after an operator stopped"},
		} {
			id, begun := c.container(k.image, false, nil), time.Now()
			k.req.Id = "r1"
			for range 2 {
				if err := send(id, k.req); err != nil || time.Since(begun) > 0 {
					t.Errorf("Signal(%v) = %v after %s, want nil at once", k.req, err, time.Since(begun))
				}
				synctest.Wait()
			}
			time.Sleep(k.takes)
			wantCommands(t, c.exec, id, k.signals)
			if got := c.status(id); got.State != api.TaskState_TASK_FAILED || got.ExitCode != k.code || !strings.Contains(got.Error, k.text) || got.TimeNs != begun.Add(k.takes).UnixNano() {
				t.Errorf("after Signal(%v), the status is %v, want failed after %s with %d and %q", k.req, got, k.takes, k.code, k.text)
			}
			if err := send(id, &api.SignalRequest{Signal: "SIGHUP", Id: "r2"}); warden.CodeOf(err) != warden.CodeConflict {
				t.Errorf("a signal to the ended task = %v, want [conflict]", err)
			}
		}

		id := c.container("host", false, nil)
		if err := send(id, &api.SignalRequest{Signal: "SIGHUP"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		c.exec.task(id).end(executor.Exit{Code: 1})
		if got := c.status(id).Error; got != "exit code 1" {
			t.Errorf("a minute after a signal, a crash has the text %q, want only the exit code", got)
		}
		if err := send(c.container("slow", false, nil), &api.SignalRequest{Signal: "SIGHUP"}); warden.CodeOf(err) != warden.CodeConflict {
			t.Errorf("a signal to a task that pulls its image = %v, want [conflict]", err)
		}
	})
}

// The ports come with the start, and outlast the daemon and the program.
func TestExposedPorts(t *testing.T) {
	inRunCluster(t, func(t *testing.T, c *cluster, stop func() error) {
		asks, plain := c.container("host", false, &api.Container{ReportExposed: true}), c.container("host", false, nil)
		want := func(when string) {
			t.Helper()
			var got []string
			for _, p := range slices.Concat(c.status(asks).Exposed, c.status(plain).Exposed) {
				got = append(got, p.Text())
			}
			if !slices.Equal(got, []string{"53/udp", "80/tcp"}) {
				t.Errorf("%s, the tasks expose %q, want 53/udp and 80/tcp of one task", when, got)
			}
		}
		want("at the start")
		stop()
		c.exec.task(asks).end(executor.Exit{})
		c.agent = c.newAgent()
		c.runAgent()
		c.awaitState(asks, api.TaskState_TASK_COMPLETE)
		want("at the end")
	})
}
