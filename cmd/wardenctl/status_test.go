package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/clients/finding"
	"warden/test/ptytest"
)

func TestStatusAtATerminalBeginsWithTheVerdict(t *testing.T) {
	expiring := finding.LeafExpiring.New(&api.Node{Id: "n1", Hostname: "w\x1b"}, time.Minute)
	stolen, note := finding.StolenUsable.New("secret db", "rotate it"), finding.AutolockOff.New()
	refused := finding.GuardRefused.New(&api.Node{Id: "n2", Hostname: "w4"}, "noon", "no order")
	refused.About[finding.Zone] = "pci"
	for _, c := range []struct {
		found finding.List
		exit  int
		want  string
	}{
		{finding.List{note}, ui.ExitDone, "Well\n\nState:"},
		{finding.List{note, stolen}, ui.ExitDone, "Well, but with 1 warning\n\nWarnings:\n"},
		{finding.List{note, stolen, expiring}, ui.ExitFailed, `Unwell: 1 problem and 1 warning
  w\x1b (n1): certificate ends in 1m0s and was not renewed [certificate-expiring]
      Ask the node's daemon, and start it if it does not answer (on that host): wardenctl status

Warnings:
  a thief can still use secret db: rotate it [stolen-usable]

State:`},
		{finding.List{refused}, ui.ExitFailed, `Unwell: 1 problem
  w4 (n2): the guarded node refused a manager's request at noon: no order [guard-refused]
      A manager may be hostile. Read the node's own record of the refusal (on that host): wardenctl swarm guard
      On a signer's machine, check what the zone's nodes run: wardenctl zone verify pci
      See docs/secure/guarded-zones.md#a-node-refuses-a-request

State:`},
	} {
		f, socket := newFakeManager(time.Now()), t.TempDir()+"/s"
		f.status.Findings, f.status.Certificates = c.found, c.found.Problems().Lines()
		stop, err := f.serve(socket)
		if err != nil {
			t.Fatal(err)
		}
		var exit int
		got := ptytest.Screen(t, 200, func(w io.Writer) { exit = run(t.Context(), []string{"-H", "unix://" + socket, "status"}, nil, w, w) })
		stop()
		if !strings.HasPrefix(got, c.want) || exit != c.exit {
			t.Errorf("status = exit %d,\n%s\nwant exit %d, and first\n%s", exit, got, c.exit, c.want)
		}
		for _, found := range c.found {
			if n := strings.Count(got, ui.Clean(found.Text)); n != 1 {
				t.Errorf("status says %q %d times, want once:\n%s", found.Text, n, got)
			}
		}
	}
}
