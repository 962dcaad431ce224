package main

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/control"
	"warden/orchestrator"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
	"warden/test/ptytest"
)

// noSessions is a cluster to which no node is connected.
type noSessions struct{ control.Cluster }

func (noSessions) NodeStates(ids []string) (states []*api.NodeState) {
	for _, id := range ids {
		states = append(states, &api.NodeState{NodeId: id})
	}
	return states
}

// serveManager serves a real store, control server and orchestrator with the zones default and pci.
// No node takes tasks. It returns the value for --host.
func serveManager(t *testing.T) string {
	self, cluster := warden.NewID(), storetest.Cluster(warden.NewID())
	cluster.ApplyVersion = warden.ApplyVersion
	keyset, err := secrets.NewKeyset()
	if err == nil {
		cluster.Keyset, err = keyset.Bytes()
	}
	if err != nil {
		t.Fatal(err)
	}
	st := storetest.Open(t, cluster.Id, self, store.Wrap(cluster), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(storetest.Zone("pci")), store.Wrap(storetest.Manager(self)))
	logger, server, socket := slog.New(slog.DiscardHandler), grpc.NewServer(), filepath.Join(t.TempDir(), "s")
	calls := control.New(control.Config{NodeID: self, ClusterID: cluster.Id, Store: st, Cluster: noSessions{}, Logger: logger})
	api.RegisterControlServer(server, calls.As(&api.Actor{Kind: "uid", Name: "0", Via: self}))
	api.RegisterLocalServer(server, ordinaryHost{})
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 3)
	go func() { ended <- server.Serve(l) }()
	// No job runs, so no values are collected.
	go func() { calls.Renew(t.Context(), nil); ended <- nil }()
	go func() {
		ended <- orchestrator.New(orchestrator.Config{Store: st, NodeID: self, Logger: logger,
			Liveness: func(string) api.Liveness { return api.Liveness_LIVENESS_DOWN }, LivenessChanged: func() <-chan struct{} { return nil }}).Run(t.Context())
	}()
	t.Cleanup(func() { server.Stop(); <-ended; <-ended; <-ended })
	return "unix://" + socket
}

// TestStackScript is like TestScript, but each story has a real manager, whose check it depends on.
func TestStackScript(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/stack",
		Setup: func(env *testscript.Env) error {
			env.Setenv("WARDEN_HOST", serveManager(t))
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"exits": exits},
	})
}

// At a terminal, a deploy waits for all services at once, and ends when none of them can come up.
func TestStackAtATerminal(t *testing.T) {
	t.Parallel()
	host, file := serveManager(t), filepath.Join(t.TempDir(), "stack.yml")
	if err := os.WriteFile(file, []byte("services: {a: {image: registry.test/a}, b: {image: registry.test/b}, idle: {image: registry.test/c, deploy: {replicas: 0}}}"), 0o600); err != nil {
		t.Fatal(err)
	}
	deploy := []string{"--host", host, "stack", "deploy", "--resolve-image=never", "-c", file, "app"}
	shows := func(exit, wantExit int, screen string, want ...string) {
		t.Helper()
		if exit != wantExit || slices.ContainsFunc(want, func(text string) bool { return !strings.Contains(screen, text) }) {
			t.Errorf("the command ends with %d and shows\n%s\nwant %d and %q", exit, screen, wantExit, want)
		}
	}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	exit, screen := screenOf(t, ctx, func(soFar string) {
		if strings.Contains(soFar, "overall progress") {
			interrupt()
		}
	}, deploy...)
	shows(exit, ui.ExitFailed, screen, "created service app_a", "waiting for stack app: interrupted", "the stack was deployed")
	exit, screen = screenOf(t, t.Context(), func(string) {}, deploy...)
	shows(exit, ui.ExitFailed, screen, "app: nothing changed", "overall progress: 1 out of 3 services", "app_b:    0/1 pending: no suitable node",
		"waiting for service app_a: 0 of 1 tasks run", "waiting for service app_b", "the deploy has failed for 2 of 3 services")
	exit, screen = screenOf(t, t.Context(), func(string) {}, "--host", host, "stack", "ps", "--filter", "name=app_b", "--format", "<{{.Name}}>", "app")
	shows(exit, ui.ExitDone, screen, "<app_b.1>")
	exit, screen = screenOf(t, t.Context(), func(string) {}, "--host", host, "stack", "rm", "app")
	shows(exit, ui.ExitDone, screen, "removed network app_default", "all tasks have stopped")
}

func TestADeployAsksBeforeItStoresACutSecret(t *testing.T) {
	t.Parallel()
	host, dir := serveManager(t), t.TempDir()
	file, env := filepath.Join(dir, "stack.yml"), filepath.Join(dir, "dollar.env")
	if err := errors.Join(os.WriteFile(file, []byte("secrets: {s: {environment: CUT}}"), 0o600),
		os.WriteFile(env, []byte("CUT=pa$word99\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, answer := range []string{"n", "y"} {
		user, program := ptytest.Open(t)
		io.WriteString(user, answer+"\n")
		var out strings.Builder
		exit := run(t.Context(), []string{"--host", host, "stack", "deploy", "-c", file, "--env-file", env, "app"}, program, &out, &out)
		got, yes := out.String(), answer == "y"
		if !strings.Contains(got, "the secret is cut") || !strings.Contains(got, "[y/N]") || strings.Contains(got, "word99") ||
			strings.Contains(got, "created secret") != yes || (exit == ui.ExitDone) != yes {
			t.Errorf("after the answer %s, the command ends with %d and shows\n%s", answer, exit, got)
		}
	}
}

func TestStackHasTheFlagsOfDocker(t *testing.T) {
	root := newRoot(cli.New(nil, io.Discard, nil))
	for command, flags := range map[string]string{
		"up": "compose-file/c detach/d prune quiet/q resolve-image with-registry-auth", "config": "compose-file/c skip-interpolation", "list": "format",
		"ps": "filter/f format no-resolve no-trunc quiet/q", "services": "filter/f format quiet/q", "down": "detach/d",
	} {
		cmd, _, _ := root.Find([]string{"stack", command})
		for word := range strings.FieldsSeq(flags) {
			name, short, _ := strings.Cut(word, "/")
			if f := cmd.Flags().Lookup(name); f == nil || f.Shorthand != short {
				t.Errorf("stack %s --%s = %+v, want a flag with the short form %q", command, name, f, short)
			}
		}
	}
}
