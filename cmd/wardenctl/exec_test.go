package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/cmd/wardenctl/internal/ui"
	"warden/store"
)

// Exec prints the request to standard error and copies the input. The program "missing" is not
// found, and "hang" never ends.
func (f *fake) Exec(s grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]) error {
	first, err := s.Recv()
	if err != nil {
		return err
	}
	start, exit := first.GetStart(), &api.ExecExit{Code: 7}
	s.Send(&api.ExecOutput{})
	if _, err := s.Recv(); err != nil {
		return err
	}
	switch start.Command[0] {
	case "hang":
		<-s.Context().Done()
		return nil
	case "missing":
		exit = &api.ExecExit{Code: 127, Error: "not found\x1b[2J"}
	default:
		s.Send(&api.ExecOutput{Of: &api.ExecOutput_Stderr{Stderr: fmt.Append(nil, start.Reference, start.Command, start.Env, start.Workdir, start.Terminal.GetColumns())}})
	}
	for open := start.Stdin; open; {
		in, err := s.Recv()
		if err != nil {
			return err
		}
		open = !in.GetStdinClosed()
		s.Send(&api.ExecOutput{Of: &api.ExecOutput_Stdout{Stdout: in.GetStdin()}})
	}
	return s.Send(&api.ExecOutput{Of: &api.ExecOutput_Exit{Exit: exit}})
}

// `task exec` and `service exec` choose the task that the arguments name, and pass on its input,
// output and exit code. Wrong usage and failures are explained on standard error.
func TestExec(t *testing.T) {
	f := newFakeManager(clitest.Now)
	const serviceID, m1, w1 = "s1ddddddddddddddddddddddd", "m1aaaaaaaaaaaaaaaaaaaaaaa", "w1bbbbbbbbbbbbbbbbbbbbbbb"
	f.add(&api.Object{Of: &api.Object_Service{Service: &api.Service{Id: serviceID, Spec: &api.ServiceSpec{Name: "db.eu"}}}})
	f.add(store.Wrap(&api.Service{Id: warden.NewID(), Spec: &api.ServiceSpec{Name: "db.eu.3"}}))
	for _, task := range []struct {
		id, node       string
		slot           uint64
		desired, state api.TaskState
	}{
		{"failed", m1, 1, api.TaskState_TASK_RUNNING, api.TaskState_TASK_FAILED},
		{"stopping", m1, 2, api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_RUNNING},
		{"starting", m1, 2, api.TaskState_TASK_RUNNING, api.TaskState_TASK_STARTING},
		{"third", w1, 3, api.TaskState_TASK_RUNNING, api.TaskState_TASK_RUNNING},
		{"fourth", m1, 4, api.TaskState_TASK_RUNNING, api.TaskState_TASK_RUNNING},
	} {
		f.add(&api.Object{Of: &api.Object_Task{Task: &api.Task{Id: task.id, ServiceId: serviceID, ServiceName: "db.eu", NodeId: task.node, Slot: task.slot, DesiredState: task.desired, Status: &api.TaskStatus{State: task.state}}}})
	}
	socket := t.TempDir() + "/s"
	stop, err := f.serve(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	binary := strings.Repeat("\x00\xff\r\n\x1b", api.ExecChunkMax/2)
	check := func(args string, stdin io.Reader, exit int, stdout, stderr string) {
		t.Helper()
		var out, errs bytes.Buffer
		got := run(t.Context(), append([]string{"--host", "unix://" + socket}, strings.Fields(args)...), stdin, &out, &errs)
		if got != exit || out.String() != stdout || !strings.Contains(errs.String(), stderr) {
			t.Errorf("run(%s) = %d, %d bytes, %q, want %d, %d bytes, %q", args, got, out.Len(), &errs, exit, len(stdout), stderr)
		}
	}
	check("task exec -i abcd cat", strings.NewReader(binary), 7, binary, "abcd[cat]")
	check("task exec -i abcd cat", iotest.ErrReader(errors.New("bad disk")), ui.ExitFailed, "", "reading standard input: bad disk")
	for _, c := range []struct {
		args   string
		exit   int
		stderr string
	}{
		{"task exec -t -e A=b -w /srv abcd ls -t --help", 7, "abcd[ls -t --help] [A=b]/srv80"},
		{"task exec abcd -- ls", 7, "abcd[ls]"},
		{"task exec db.eu.2 ls", 7, "starting[ls]"},
		{"task exec db.eu.2.abcd ls", 7, "abcd[ls]"},
		{"service exec db.eu ls", 7, "third[ls]"},
		{"service exec db.eu.4 ls", 7, "fourth[ls]"},
		{"service exec db.eu.3 ls", ui.ExitFailed, "service db.eu.3 has no running task"},
		{"service exec --slot 4 db.eu ls", 7, "fourth[ls]"},
		{"service exec --node m1 db.eu ls", 7, "fourth[ls]"},
		{"service exec --slot 1 db.eu ls", ui.ExitFailed, "service db.eu has no running task in slot 1"},
		{"task exec abcd missing", 127, `wardenctl: error: not found\x1b[2J`},
		{"task exec --timeout 1ms abcd hang", ui.ExitFailed, "[" + string(warden.CodeTimeout) + "]"},
		{"task exec -it abcd sh", ui.ExitUsage, "leave out -t"},
		{"task exec abcd -it sh", ui.ExitUsage, `flags of wardenctl come before "abcd"`},
		{"task exec -u root abcd sh", ui.ExitUsage, "runs as the user of its task"},
		{"task exec abcd", ui.ExitUsage, "at least 2 arguments"},
	} {
		check(c.args, strings.NewReader("unread"), c.exit, "", c.stderr)
	}
}
