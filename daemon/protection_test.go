package daemon

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/running/protection"
	"warden/internal/sandbox"
	"warden/test/testcluster"
)

// The faults of children belong to the process, so this test must not be parallel.
func TestFailingChildIsReported(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	d := newDaemon(t.Context(), Config{StateDir: t.TempDir(), Logger: log})
	isReported := func() bool {
		return slices.ContainsFunc(d.report.droppedProtections(), func(p *api.DroppedProtection) bool {
			return p.Name == protection.WorkingChildren && strings.Contains(p.Reason, "the process of a test cannot start: no memory")
		})
	}
	broken := &sandbox.Program{Kind: &sandbox.Kind{Name: "a test"}, Prepare: func() error { return errors.New("no memory") }}
	s := sandbox.Supervise(broken, log, sandbox.Timing{}, sandbox.Work{Needed: func() bool { return true }})
	defer s.Stop()
	testcluster.Until(t, "the node reports the child", isReported)
	if s.Stop(); isReported() {
		t.Error("the node still reports the child after its supervisor has stopped")
	}
}

// This test changes a record of the process, so it must not be parallel.
func TestKeptCapabilitiesAreReported(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	protection.OfProcess.Drop(log, protection.Capabilities, errors.New("capset: permission denied"))
	defer func() { protection.OfProcess = protection.Record{} }()
	got := newDaemon(t.Context(), Config{StateDir: t.TempDir(), Logger: log}).report.droppedProtections()
	if !slices.ContainsFunc(got, func(p *api.DroppedProtection) bool { return p.Name == protection.Capabilities }) {
		t.Errorf("droppedProtections() = %v, want the capabilities", got)
	}
}
