package remote

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/ca"
	"warden/internal/durable"
)

// wantRenewed checks that the file and the cluster agree on a key after n renewals without alarm.
func wantRenewed(t *testing.T, c *cluster, f Folder, n int) {
	t.Helper()
	s := must(f.Read("a"))
	c.mu.Lock()
	defer c.mu.Unlock()
	if same := bytes.Equal(must(hashOf(s.Key)), c.key.Hash); !same || s.due(time.Now()) || len(c.key.Replaced) != n || c.alarms > 0 {
		t.Fatalf("same key = %v, due = %v, %d renewals, %d alarms; want true, false, %d, 0", same, s.due(time.Now()), len(c.key.Replaced), c.alarms, n)
	}
}

// A kill fails one step of a write or of a call, and everything after that step.
func TestARenewalSurvivesAKillAtEveryPoint(t *testing.T) {
	c := newCluster(t)
	m := c.start(ca.RoleManager)
	for at := int32(1); ; at++ {
		f := c.login(func(s *Context) { aged(s); s.Last = m.address })
		var points atomic.Int32
		kill := func() error {
			if points.Add(1) >= at {
				return errors.New("killed")
			}
			return nil
		}
		c.with(func() { c.renewal = kill })
		undo := durable.SetFault(func(string) error { return kill() })
		_, warning, err := command(t.Context(), f, "a")
		undo()
		c.with(func() { c.renewal = nil })
		if err != nil || warning != nil {
			t.Fatalf("the command whose renewal fails at point %d = %v, %v, want success", at, warning, err)
		}
		if _, _, err := command(t.Context(), f, "a"); err != nil {
			t.Fatalf("the command after a kill at point %d = %v", at, err)
		}
		wantRenewed(t, c, f, 1)
		if points.Load() < at {
			if at < 40 {
				t.Errorf("a renewal has %d points, want those of three writes and two calls", at-1)
			}
			return
		}
	}
}

func TestCommandsAtOnceRenewOnceWithoutAlarm(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(nil)
	early := must(f.Open("a")) // has read the first key
	defer early.Close()
	const rounds = 5
	for round := 1; round <= rounds; round++ {
		must(f.update(t.Context(), "a", "key", func(s *Context) bool { aged(s); return true }))
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for range 3 {
					if _, _, err := command(t.Context(), f, "a"); err != nil {
						t.Errorf("command = %v", err)
					}
				}
			})
		}
		all.Wait()
		wantRenewed(t, c, f, round)
	}
	if _, err := early.Connect(t.Context()); err != nil {
		t.Errorf("Connect of a client that was opened before the renewals = %v", err)
	}
}

func TestAHandshakeHoldsARenewalUp(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(aged)
	slow, renewer := must(f.Open("a")), must(f.Open("a"))
	defer renewer.Close()
	_, unlock, err := slow.read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := renewer.renew(ctx); warden.CodeOf(err) != warden.CodeTimeout || !strings.Contains(err.Error(), "holds the lock") {
		t.Errorf("renew during a handshake = %v, want it to wait for the lock", err)
	}
	unlock()
	if err := renewer.renew(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantRenewed(t, c, f, 1)
}

func TestAFailedRenewalPausesAndWarnsNearTheEnd(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	tries := 0
	c.renewal = func() error { tries++; return warden.Errorf(warden.CodeNoLeader, "", "no leader") }
	f := c.login(func(s *Context) { aged(s); s.Expires = time.Now().Add(expiresSoon - time.Hour) })
	if _, warning, err := command(t.Context(), f, "a"); err != nil || warning == nil || !strings.Contains(warning.Error(), "no leader") {
		t.Errorf("command = %v, %v, want success and a warning with the cause", warning, err)
	}
	_, _, err := command(t.Context(), f, "a")
	c.with(func() {
		if err != nil || tries != 1 {
			t.Errorf("the next command = %v after %d attempts, want success after one", err, tries)
		}
	})
}

// Root may write to any folder, so folders take the place of the lock files here.
func TestAFolderThatRefusesLocksStillServes(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	f := c.login(aged)
	for _, suffix := range []string{".lock", ".renew"} {
		if err := errors.Join(os.RemoveAll(f.path("a", suffix)), os.Mkdir(f.path("a", suffix), 0o700)); err != nil {
			t.Fatal(err)
		}
	}
	if _, warning, err := command(t.Context(), f, "a"); err != nil || warning != nil || len(c.key.NextHash) > 0 {
		t.Errorf("command = %v, %v, want success without a renewal", warning, err)
	}
}

func TestAnExportedKeyIsNeverRenewedOrWritten(t *testing.T) {
	c := newCluster(t)
	c.start(ca.RoleManager)
	if _, err := c.login(nil).Export("a"); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Export of a renewing key = %v, want [invalid]", err)
	}
	data := must(c.login(func(s *Context) {
		s.Static, s.Renewed, s.Expires = true, time.Now().Add(-warden.StaticKeyDefault), time.Now().Add(time.Hour)
	}).Export("a"))
	path := t.TempDir() + "/ci.json"
	if err := os.WriteFile(path, data, 0o444); err != nil {
		t.Fatal(err)
	}
	_, warning, err := command(t.Context(), "", path)
	if err != nil || warning == nil || !bytes.Equal(must(os.ReadFile(path)), data) || len(c.key.NextHash)+len(c.key.Replaced) > 0 {
		t.Errorf("command = %v, %v, want success, a warning of the expiry, and no change", warning, err)
	}
}
