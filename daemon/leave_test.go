package daemon

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
)

// A node that leaves is down for the cluster when its leave returns, and its record can be removed
// without force.
func TestLeaveIsAGoodbye(t *testing.T) {
	first, worker := newPlace(t), newPlace(t)
	first.start()
	must[*api.InitReply](t)(first.local.Init(t.Context(), &api.InitRequest{Advertise: first.cfg.Listen}))
	worker.start()
	joined := worker.join(first, api.Role_ROLE_WORKER)
	await(t, "the worker is ready", func() bool { return first.liveness(joined.NodeId) == api.Liveness_LIVENESS_READY })
	if _, err := first.ctl.RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: joined.NodeId}); code(err) != warden.CodeInUse {
		t.Errorf("removing a node that is ready = %v, want [in-use]", err)
	}
	reply := must[*api.LeaveReply](t)(worker.local.Leave(t.Context(), &api.LeaveRequest{}))
	if got := first.liveness(joined.NodeId); got != api.Liveness_LIVENESS_DOWN {
		t.Errorf("after the leave it is %v, want down", got)
	}
	if all := strings.Join(reply.Warnings, "\n"); !strings.Contains(all, "wardenctl node rm "+joined.NodeId) || strings.Contains(all, "no manager") {
		t.Errorf("warnings %q, want the command that removes its record", all)
	}
	if _, err := first.ctl.RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: joined.NodeId}); err != nil {
		t.Errorf("removing a node that has left = %v", err)
	}
}

// A node can leave without reaching a manager, and warns that the cluster has not been told.
func TestLeaveWithoutAManager(t *testing.T) {
	first, worker := newPlace(t), newPlace(t)
	first.start()
	must[*api.InitReply](t)(first.local.Init(t.Context(), &api.InitRequest{Advertise: first.cfg.Listen}))
	worker.start()
	worker.join(first, api.Role_ROLE_WORKER)
	if err := first.stop(); err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	reply := must[*api.LeaveReply](t)(worker.local.Leave(t.Context(), &api.LeaveRequest{}))
	if all := strings.Join(reply.Warnings, "\n"); !strings.Contains(all, "no manager has confirmed") {
		t.Errorf("warnings %q, want that nobody knows", all)
	}
	if took := time.Since(start); took > 30*time.Second {
		t.Errorf("it took %v", took)
	}
	if worker.info().State != StateUninitialized || exists(worker.path(identityDir)) {
		t.Error("it has not left")
	}
}

func TestALockedManagerThatLeavesWarnsOfItsLogs(t *testing.T) {
	p := newPlace(t)
	p.start()
	to := must[autolock.UnlockKey](t)(autolock.NewUnlockKey()).Recipient()
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Autolock: true, Advertise: p.cfg.Listen, UnlockRecipient: to[:]}))
	if err := errors.Join(p.stop(), os.WriteFile(p.path(forwardedFile), []byte("{}"), 0o600)); err != nil {
		t.Fatal(err)
	}
	p.start()
	reply := must[*api.LeaveReply](t)(p.local.Leave(t.Context(), &api.LeaveRequest{Force: true}))
	if all := strings.Join(reply.Warnings, "\n"); !strings.Contains(all, "may lack the last lines") {
		t.Errorf("warnings %q, want one about the logs", all)
	}
}
