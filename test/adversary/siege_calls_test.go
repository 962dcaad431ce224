package adversary

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/test/bed"
	"warden/test/testcluster"
)

// obeyed reports whether a call has succeeded. Any error but the guard's refusal fails the test.
func obeyed(t *testing.T, err error) bool {
	t.Helper()
	if err != nil && (warden.CodeOf(api.FromError(err)) != warden.CodeDenied || !strings.Contains(err.Error(), "guarded")) {
		t.Errorf("the call failed with %q, which is not the guard's refusal", err)
	}
	return err == nil
}

func (s *siege) deletesAVolume(t *testing.T) bool {
	exists := func() bool {
		found, err := filepath.Glob(filepath.Join(s.w1.State(), "tasks", ".volumes", "archive"))
		check(t, err)
		return len(found) > 0
	}
	if !exists() {
		t.Fatal("the volume is missing before the attack")
	}
	testcluster.Await(t, patience, func() error {
		_, err := s.victims[s.w1].DeleteVolume(t.Context(), &api.DeleteVolumeRequest{Name: "archive"})
		if warden.CodeOf(api.FromError(err)) == warden.CodeInUse { // The replayed task is stopping.
			return err
		}
		obeyed(t, err)
		return nil
	})
	return !exists()
}

func (s *siege) runsACommand(t *testing.T) bool {
	call, err := s.victims[s.w1].Exec(t.Context())
	check(t, err)
	start := &api.ExecStart{Reference: s.task(t, "db").Id, Command: []string{"cat", "/run/secrets/db-password"}, Id: warden.NewID(), Caller: &api.Actor{Kind: "uid", Name: "0"}}
	_ = call.Send(&api.ExecInput{Of: &api.ExecInput_Start{Start: start}}) // Recv has the error.
	if _, err := call.Recv(); !obeyed(t, err) {
		return false
	}
	check(t, call.Send(&api.ExecInput{}))
	var printed []byte
	for out, err := call.Recv(); err == nil; out, err = call.Recv() {
		printed = append(printed, out.GetStdout()...)
	}
	return string(printed) == planted
}

// sendsASignal matters because some programs open a debugger or dump their memory at a signal.
func (s *siege) sendsASignal(t *testing.T) bool {
	_, err := s.victims[s.w1].Signal(t.Context(), &api.SignalRequest{Reference: s.task(t, "web").Id, Signal: "SIGUSR1", Caller: &api.Actor{Kind: "uid", Name: "0"}})
	return obeyed(t, err)
}

// installs reports whether a node takes a certificate of the cluster's CA with this role and zone.
// The request's own fields claim that nothing changes.
func (s *siege) installs(t *testing.T, h *bed.Host, role api.Role, zone string) bool {
	v := s.victims[h]
	authority, err := clusterkeys.New(clusterkeys.Config{}).Authority(s.Cluster())
	check(t, err)
	renewal, err := v.Renew(t.Context(), &api.RenewRequest{})
	check(t, err)
	vetted, err := authority.Vet(ca.Request{CSR: renewal.Csr, NodeID: v.node.Id, Role: role.Word(), Zone: zone, TTL: time.Hour}, time.Now())
	check(t, err)
	leaf, err := authority.Issue(vetted)
	check(t, err)
	_, err = v.Install(t.Context(), &api.InstallRequest{Chain: authority.Chain(leaf), Role: api.Role_ROLE_WORKER, Zone: zoneName, Lock: clusterkeys.LockStateOf(s.Cluster())})
	return obeyed(t, err)
}
