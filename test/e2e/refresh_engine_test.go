package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// Each task gets the newest version of a secret that is rotated while a Docker Engine is disturbed.
// With live-restore, the same task gets it. Otherwise the engine ends its tasks, and their
// replacements start with that version.
func TestRefreshBesideEngines(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	b := bed.New(t)
	m := b.Hosts([]string{"m1"})
	w := append(b.Hosts([]string{"w1"}, bed.WithEngine()), b.Hosts([]string{"w2"}, bed.WithEngine("--live-restore=false"))...)
	program := b.Echo(append(m, w...)...)
	for _, h := range w {
		h.Import("127.0.0.1:5999/warden-bed-echo:1", program)
	}
	b.Form(m, w)
	value, version := t.TempDir()+"/key", 0
	next := func(command string) {
		version++
		if out, err := m[0].Run("sh", "-c", fmt.Sprintf("printf 'version %d.' >%s", version, value)); err != nil {
			t.Fatal(out, err)
		}
		m[0].Ctl("secret", command, "key", value)
	}
	next("create")
	name := "refreshed-" + fmt.Sprint(time.Now().UnixNano())
	m[0].Ctl("service", "create", "--detach=false", "--name", "web", "--replicas", "2", "--secret", "source=key,on-change=none", "127.0.0.1:5999/warden-bed-echo:1", "/echo", "serve", name, "80")
	tasks := func(filters ...string) string {
		return m[0].Ctl(append([]string{"service", "ps", "-q", "--filter", "desired-state=running", "web"}, filters...)...)
	}
	stays, goes := strings.TrimSpace(tasks("--filter", "node=w1")), strings.TrimSpace(tasks("--filter", "node=w2"))
	for range 2 {
		next("rotate")
		for _, h := range w {
			h.RestartEngine()
			next("rotate")
		}
	}
	testcluster.Await(t, 2*time.Minute, func() error {
		if out := strings.TrimSpace(m[0].Ctl("service", "ls", "--format", "{{.Replicas}} {{.UpToDate}}")); out != "2/2 2/2" {
			return fmt.Errorf("service ls says %s", out)
		}
		out := ""
		for _, h := range w { // each sees its own processes alone
			has, err := h.Run("sh", "-c", "for p in $(pgrep -f '^/echo serve "+name+"'); do cat /proc/$p/root/run/secrets/key; done")
			if err != nil {
				return fmt.Errorf("%s: %s: %w", h.Name, has, err)
			}
			out += has
		}
		if want := strings.Repeat(fmt.Sprintf("version %d.", version), 2); out != want {
			return fmt.Errorf("the tasks have %q, want %q", out, want)
		}
		return nil
	})
	if now := tasks(); !strings.Contains(now, stays) || strings.Contains(now, goes) {
		t.Errorf("the tasks are %q: want %s, of the engine with live-restore, and not %s", now, stays, goes)
	}
}
