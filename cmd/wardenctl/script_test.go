package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/internal/clients/finding"
	"warden/test/leaktest"
)

// checked is a testing.M that also looks at what is left.
type checked struct{ m *testing.M }

// Run also keeps the tests away from the contexts and the daemon of whoever runs them.
func (c checked) Run() int {
	clitest.Isolate()
	return leaktest.Run(c.m)
}

func TestMain(m *testing.M) {
	cli.CompletionTimeout = time.Minute // A busy machine can take more than a second to answer.
	testscript.Main(checked{m}, map[string]func(){"wardenctl": main})
}

// TestScript runs the stories of commands and their output. Each story starts with "daemon STATE",
// which puts a daemon in that state behind WARDEN_HOST. A further such line replaces the daemon.
func TestScript(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Setup: func(env *testscript.Env) error {
			env.Setenv("WARDEN_HOST", "unix://"+filepath.Join(env.WorkDir, "s.sock"))
			// else each command of a race build waits a second at its end
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			// A command is too short to gain from a second thread or from collecting garbage often.
			env.Setenv("GOMAXPROCS", "1")
			env.Setenv("GOGC", "400")
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"daemon": startDaemon, "exits": exits},
	})
}

// exits runs a command and wants this exit code: "exits 2 wardenctl nonsense".
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got, err := 0, ts.Exec(args[1], args[2:]...)
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		got, err = failed.ExitCode(), nil
	}
	ts.Check(err)
	if got != want {
		ts.Fatalf("%s: exit code = %d, want %d", strings.Join(args[1:], " "), got, want)
	}
}

func startDaemon(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: daemon STATE")
	}
	f := newFakeManager(time.Now().Add(-5 * time.Minute))
	switch args[0] {
	case "manager":
	case "last-release":
		f.version, f.cluster().ApplyVersion = warden.OldestVersion, warden.OldestVersion
	case "older":
		f.version = warden.OldestVersion - 1
	case "older-locked":
		f.version, f.info.State = warden.OldestVersion-1, "locked"
	case "older-worker":
		f.objects[1].GetNode().Description.ApplyVersion = warden.OldestVersion - 1
	case "waits":
		f.states[1].Liveness, f.states[1].WaitsAt = api.Liveness_LIVENESS_DOWN, "192.0.2.2"
	case "waiting": // is a worker itself
		f.info.Role, f.info.NeedsApproval = api.Role_ROLE_WORKER, true
	case "silent":
		f.silent = []string{"m3eeeeeeeeeeeeeeeeeeeeeee"}
	case "hostile": // its nodes call themselves what a shell would run, and what looks like a flag
		for i, name := range []string{"$(touch owned)", "`touch owned`", "x; touch owned", "--force", "a b", "it's", "n*"} {
			f.add(&api.Object{Of: &api.Object_Node{Node: &api.Node{Id: fmt.Sprintf("h%d%s", i, strings.Repeat("x", 23)), Hostname: name}}})
		}
	case "unwell":
		f.status.Findings = finding.List{finding.Other.New("worker w1 is down"),
			finding.OtherNote.New("w1 mounts secrets by bind: its kernel is old")}
		f.status.Problems = []*api.TaskProblem{{TaskId: "t1", ServiceName: "web", Slot: 2, State: "pending", Reason: "no suitable node (1 node down)"}}
	case "autolocked":
		f.lock("key0000001")
	case "old-key": // one manager is down, and sealed under an older key
		f.lock("key0000001")
		f.add(&api.Object{Of: &api.Object_Node{Node: &api.Node{Id: "m3eeeeeeeeeeeeeeeeeeeeeee", Hostname: "m3", Role: api.Role_ROLE_MANAGER, DesiredRole: api.Role_ROLE_MANAGER}}})
		f.states = append(f.states, &api.NodeState{NodeId: "m3eeeeeeeeeeeeeeeeeeeeeee", LockState: "old-key", UnlockKeyId: "key0000000", DekGeneration: 1})
	case "refusing":
		f.lock("key0000001")
		f.refuse = warden.Errorf(warden.CodeDenied, "rotating the unlock key", "not by you")
	case "lost":
		f.lock("key0000001")
		f.lose = warden.Errorf(warden.CodeTimeout, "rotating the unlock key", "the outcome is unknown")
	case "lost-but-made":
		f.lock("key0000001")
		f.lose, f.made = warden.Errorf(warden.CodeUnavailable, "rotating the unlock key", "the leader changed"), true
	case "worker":
		f.info.Role, f.info.Address = api.Role_ROLE_WORKER, ""
	case "locked", "overtaken":
		f.overtaken = args[0] == "overtaken"
		f.info = &api.InfoReply{State: "locked", NodeId: "m1aaaaaaaaaaaaaaaaaaaaaaa", Hostname: "m1", UnlockKeyId: "key0000001", Role: api.Role_ROLE_MANAGER}
	case "locked-worker":
		f.info = &api.InfoReply{State: "locked", NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", Hostname: "w1", Role: api.Role_ROLE_WORKER,
			Troubles: []*api.ErrorDetail{{Text: "the TPM does not answer", Hint: "check the TPM"}}}
	case "uninitialized":
		f.info = &api.InfoReply{State: "uninitialized", Hostname: "m1"}
	default:
		ts.Fatalf("no such state: %s", args[0])
	}
	at := time.Date(2026, 3, 1, 10, 0, 0, 5, time.UTC).UnixNano()
	f.events = []*api.Event{
		{TimeNs: at, Index: 3, Kind: api.Kind_KIND_NODE, Id: "w1bbbbbbbbbbbbbbbbbbbbbbb", Name: "w1", Action: "create"},
		{TimeNs: at, Index: 4, Kind: api.Kind_KIND_TASK, Id: "t1", Name: "web.1", Action: "update", Detail: "state: running\x1b[31m"},
	}
	f.chunks = []*api.LogChunk{
		{TaskId: "t1", NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", TimeNs: at, Data: []byte("to the output")},
		{TaskId: "t1", NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", TimeNs: at, Stderr: true, Data: []byte("to the errors")},
		{TaskId: "t2", NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", TimeNs: at + 2e9, Data: []byte("a long "), End: api.LineEnd_LINE_END_NONE},
		{TaskId: "t2", NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", TimeNs: at + 2e9, Data: []byte("line"), End: api.LineEnd_LINE_END_NEWLINE},
		{NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", TimeNs: at + 3e9, Notice: true, Data: []byte("node w2 is away\x1b[31m")},
		{TaskId: "t2", NodeId: "w1bbbbbbbbbbbbbbbbbbbbbbb", TimeNs: at + 4e9, Data: []byte("end"), End: api.LineEnd_LINE_END_NONE},
	}
	// of the daemon before
	if err := os.Remove(ts.MkAbs("s.sock")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		ts.Check(err)
	}
	stop, err := f.serve(ts.MkAbs("s.sock"))
	ts.Check(err)
	ts.Defer(stop)
}
