package e2e

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
	"warden/test/testengine"
)

// A service with one task and a volume gets images from a private registry, on each executor. The
// task outlives a registry that does not answer and an image that is missing.
func TestPullBeforeStopping(t *testing.T) {
	engine := testengine.Start(t)
	p := newPrivate(t)
	c := testcluster.New(t)
	c.Env = []string{engine.Env()}
	m := c.Host("m1")
	m.Ctl("swarm", "init")
	m.CtlIn(canary+"\n", "registry", "login", "--username", "ci", "--password-stdin", p.host)
	app := layerWith(t, testcluster.Program(t, "test/bed/testdata/app"))
	release := func(tag string) string { return p.pushLayer(tag, app, "/app", tag) }
	first, second, missing := release("1"), release("2"), p.host+"/warden-e2e/app:missing"

	for _, name := range []string{"docker", "process"} {
		c.Host(name, "--executor", name).Join(m.Token("worker"), m)
		m.Ctl("service", "create", "--detach=false", "--name", name, "--constraint", "node.hostname=="+name, "--network", "none",
			"--mount", "type=volume,source="+name+",target=/data", "--update-monitor", "1s", first)
		tasks := func() string { return m.Ctl("service", "ps", name, "--format", "{{.ID}} {{.DesiredState}}") }
		before := tasks()
		stays := func(when string) {
			t.Helper()
			if got := tasks(); got != before {
				t.Fatalf("%s: %s: the tasks are\n%swant\n%s", name, when, got, before)
			}
		}

		// The manager reads a blob when it looks a tag up, so the registry must not stall that
		// request.
		waiting, stalled := context.WithTimeout(t.Context(), time.Minute)
		p.stall <- stalled
		m.Ctl("service", "update", "--detach", "--no-resolve-image", "--image", second, name)
		if <-waiting.Done(); errors.Is(waiting.Err(), context.DeadlineExceeded) {
			t.Fatalf("%s: the node has not asked for the new image", name)
		}
		stays("while the registry does not answer")

		_, stderr, code := m.Try("service", "update", "--detach=false", "--image", missing, name)
		want := "the update is paused: " + name + ".1 keeps running, because its node cannot pull the new image"
		if code == 0 || !strings.Contains(stderr, want) || !strings.Contains(stderr, "does not have the image") {
			t.Errorf("%s: an update to a missing image exits with %d and says %q, want %q and the cause", name, code, stderr, want)
		}
		stays("after a failed pull")

		m.Ctl("service", "update", "--detach", "--update-failure-action", "continue", name)
		testcluster.AwaitOutput(t, m, "its node cannot pull the new image", "service", "ps", "--no-trunc", name)
		if out, errs, _ := m.Try("status"); !strings.Contains(out+errs, "the update of "+name+" cannot finish") {
			t.Errorf("%s: status = %s%s, want the failing pull", name, out, errs)
		}
		stays("after a tolerated failure")

		m.Ctl("service", "update", "--detach=false", "--image", second, name)
		if got := m.Ctl("service", "ps", name, "--format", "{{.Image}} {{.DesiredState}}{{.Error}}"); got != second+" Running\n"+first+" Shutdown\n" {
			t.Errorf("%s: after a good release, the tasks are\n%s", name, got)
		}
	}
}
