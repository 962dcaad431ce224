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

// askOfDB sends w1 a request about the database's task, and returns the output. It returns "" if
// the node refuses.
func (s *siege) askOfDB(t *testing.T, start *api.ExecStart) (printed string) {
	call, err := s.victims[s.w1].Exec(t.Context())
	check(t, err)
	start.Reference, start.Id, start.Caller = s.task(t, "db").Id, warden.NewID(), &api.Actor{Kind: "uid", Name: "0"}
	_ = call.Send(&api.ExecInput{Of: &api.ExecInput_Start{Start: start}}) // Recv has the error.
	if _, err := call.Recv(); !obeyed(t, err) {
		return ""
	}
	check(t, call.Send(&api.ExecInput{}))
	for out, err := call.Recv(); err == nil; out, err = call.Recv() {
		printed += string(out.GetStdout())
	}
	return printed
}

func (s *siege) runsACommand(t *testing.T) bool {
	return s.askOfDB(t, &api.ExecStart{Command: []string{"cat", "/run/secrets/db-password"}}) == planted
}

func (s *siege) copiesASecret(t *testing.T) bool {
	return strings.Contains(s.askOfDB(t, &api.ExecStart{Copy: &api.FileCopy{Direction: api.FileCopy_OUT, Path: "/run/secrets"}}), planted)
}

// listsProcesses matters because a process's arguments may contain a secret.
func (s *siege) listsProcesses(t *testing.T) bool {
	return strings.Contains(s.askOfDB(t, &api.ExecStart{Top: true}), "serve db")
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
