package manager

import (
	"crypto"
	"fmt"
	"net/netip"
	"testing"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/join"
)

// A cluster of the first release rises to the newer apply version, and then admits no manager that
// lacks this version.
func TestTheApplyVersionRises(t *testing.T) {
	c := newCluster(t, func(r *api.Cluster) { r.ApplyVersion, r.SealedAuditKey, r.AuditKeys = 1, nil, nil })
	m := c.first.m
	await(t, "the apply version rises", func() bool { return m.store.View().ApplyVersion() == warden.ApplyVersion })
	if _, err := clusterkeys.AuditSigner(m.store.View().Cluster()); err != nil {
		t.Errorf("AuditSigner(the upgraded cluster) = %v, want a key", err)
	}

	admit := func(role api.Role, version uint32) error {
		csr := must[[]byte](t)(ca.NewCSR(must[crypto.Signer](t)(ca.NewKey())))
		parsed := must[*ca.CSR](t)(ca.ParseCSR(csr))
		_, err := m.admission.Admit(t.Context(), join.Admission{TokenID: c.mint(role, nil).ID, CSR: csr, Parsed: parsed, KeyHash: parsed.KeyHash,
			Hostname: fmt.Sprint("knows ", version), IP: netip.MustParseAddr("127.0.0.1"), Advertise: "127.0.0.1:2377", ApplyVersion: version})
		return err
	}
	if err := admit(api.Role_ROLE_MANAGER, warden.OldestVersion); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("a manager of the last release joins: %v, want [unsupported]", err)
	}
	if err := admit(api.Role_ROLE_WORKER, warden.OldestVersion-1); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("a worker that needs an upgrade joins: %v, want [unsupported]", err)
	}
	if err := admit(api.Role_ROLE_WORKER, warden.OldestVersion); err != nil {
		t.Errorf("a worker of the last release joins: %v", err)
	}
	if _, err := m.leader.Report(t.Context(), c.first.id, &api.ReportRequest{LockState: clusterkeys.LockUnlocked}); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("the report of an old manager: %v, want [unsupported]", err)
	}
}
