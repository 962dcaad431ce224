package manager

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/auditlog"
)

// A manager fetches lost audit records from its peers. Until it can, the status of every manager
// reports the gap, and the manager with the only copy cannot be demoted.
func TestAuditCopyIsMended(t *testing.T) {
	c := newCluster(t)
	second := c.join(api.Role_ROLE_MANAGER, "second")
	operator := c.first.m.control.As(&api.Actor{Kind: "uid", Name: "0", Via: c.first.id})
	says := func(text string) bool {
		status, err := operator.Status(t.Context(), &api.StatusRequest{})
		return err == nil && slices.ContainsFunc(status.Unwell, func(line string) bool { return strings.Contains(line, text) })
	}
	res := c.propose(store.Put(&api.Zone{Id: warden.NewID(), Name: "shop"}, 0))
	if err := second.m.store.WaitApplied(t.Context(), res.Index); err != nil {
		t.Fatal(err)
	}
	if err := second.m.store.Snapshot(); err != nil {
		t.Fatal(err)
	}

	// The log runs one fetch at a time, so a fetch that hangs keeps the gap open.
	log, dir := second.m.store.Audit(), filepath.Join(second.m.cfg.Dir, "audit")
	blocked, unblock := make(chan struct{}), make(chan struct{})
	go log.Fetch(t.Context(), auditlog.Gap{From: 1, To: 1}, func(ctx context.Context, _ *api.FetchAuditRequest, _ func(*api.AuditPiece) error) error {
		close(blocked)
		select {
		case <-unblock:
		case <-ctx.Done():
		}
		return nil
	})
	<-blocked
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := log.Check(t.Context()); err == nil {
		t.Fatal("Check finds nothing after the segments were deleted")
	}
	await(t, "the status names the gap", func() bool { return says("second (" + second.id + "): its audit log lacks the records 1 to ") })
	demote := func() error {
		return attempt(t, "the demotion is decided", func() error {
			_, err := operator.UpdateNode(t.Context(), &api.UpdateNodeRequest{Reference: c.first.id, Role: api.Role_ROLE_WORKER})
			return api.FromError(err)
		})
	}
	if err := demote(); warden.CodeOf(err) != warden.CodeInUse || !strings.Contains(err.Error(), "audit records 1 to ") {
		t.Fatalf("demoting the manager with the only copy = %v, want [in-use] and the range", err)
	}
	// A follower has no reports, like a leader that was just elected.
	if err := second.m.members.KeepsHistory(t.Context(), c.first.id); err == nil {
		t.Error("KeepsHistory allows the demotion of a manager that has not reported its records")
	}

	close(unblock)
	await(t, "the gap is filled", func() bool { return len(log.Health().Gaps) == 0 && !says("audit log") })
	if err := log.Check(t.Context()); err != nil {
		t.Error(err)
	}
	if err := attempt(t, "the leader knows that the history is safe", func() error {
		return c.leader(c.first, second).m.members.KeepsHistory(t.Context(), c.first.id)
	}); err != nil {
		t.Error(err)
	}
}
