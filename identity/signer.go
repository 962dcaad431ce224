package identity

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"crypto/x509/pkix"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/servicehost"
	"warden/secrets"
	"warden/taskspec"
)

// KeyPurpose is the purpose to which the sealed keys of workload CAs are bound.
const KeyPurpose = "workload-ca-key"

// Signer is a workload CA with its opened key. Safe for concurrent use.
type Signer struct {
	Cert *x509.Certificate
	key  crypto.Signer
}

// Open returns the CA that signs for the cluster's tasks. The cluster must have a workload CA.
func Open(c *api.Cluster) (*Signer, error) {
	return open(c, c.GetWorkloadCa().GetCert(), c.GetWorkloadCa().GetSealedKey())
}

func open(c *api.Cluster, certDER, sealed []byte) (*Signer, error) {
	const op = "opening the workload CA"
	cert, err := x509.ParseCertificate(certDER)
	if err != nil {
		return nil, warden.Recode(warden.CodeCorrupt, op, err)
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	der, err := ks.Open(sealed, c.Id, KeyPurpose)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer clear(der)
	key, err := ca.ParseKey(der)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	return &Signer{cert, key}, nil
}

// newCA returns a new workload CA, whose key is sealed with c's keyset.
func newCA(c *api.Cluster, now time.Time) (cert, sealed []byte, err error) {
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, nil, err
	}
	cert, key, err := ca.NewWorkloadCA(c.Id, TrustDomain(c), now)
	if err != nil {
		return nil, nil, err
	}
	der, err := ca.MarshalKey(key)
	if err != nil {
		return nil, nil, err
	}
	defer clear(der)
	sealed, err = ks.Seal(der, c.Id, KeyPurpose)
	return cert, sealed, err
}

// Records is the part of the replicated state that Sign reads.
type Records interface {
	Cluster() *api.Cluster
	Node(id string) *api.Node
	Zone(name string) *api.Zone
	Task(id string) *api.Task
}

// Sign returns the SVID for a key that a node has sent. The SVID lacks the further DNS names that
// the zone has stopped allowing, and those that could be the host name of another service.
//
// Errors: CodeForeign if the node has no such task; CodeDenied if the task has no identity;
// CodeConflict if the task must stop, which an honest node may not know yet; CodeInvalid.
func (s *Signer) Sign(v Records, nodeID string, k *api.TaskKey, now time.Time) ([]byte, error) {
	op := "signing for task " + warden.Clip(k.GetTaskId())
	task, node := v.Task(k.GetTaskId()), v.Node(nodeID)
	name, zone := task.GetServiceName(), v.Zone(task.GetSpec().GetZone())
	switch {
	case node == nil || task.GetNodeId() != nodeID:
		return nil, warden.Errorf(warden.CodeForeign, op, "node %s has no such task", nodeID)
	case task.GetSpec().GetIdentity() == nil:
		return nil, warden.Errorf(warden.CodeDenied, op, "the task has no identity")
	// Without HadIdentity, the removal of the node would start no rotation.
	case !node.GetHadIdentity():
		return nil, warden.Errorf(warden.CodeDenied, op, "the task was placed before all managers were upgraded: replace it with `wardenctl service update --force`")
	// The desired state counts too, because only the node reports that a task has ended.
	case !Holds(task) || task.GetDesiredState() != api.TaskState_TASK_RUNNING || zone == nil || zone.GetName() != node.GetZone():
		return nil, warden.Errorf(warden.CodeConflict, op, "the task has ended or must stop")
	}
	if err := taskspec.CheckIdentityName(name); err != nil {
		return nil, warden.Wrap(op, err)
	}
	pub, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), k.GetPublicKey())
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the key is not a P-256 key")
	}
	names := ca.SVIDNames{
		Path:    "/zone/" + zone.GetName() + "/service/" + name,
		Subject: pkix.Name{CommonName: name, OrganizationalUnit: []string{zone.GetName()}},
		DNS:     []string{strings.ToLower(name), servicehost.Of(name)},
	}
	policy := zone.GetTaskPolicy().Values()
	for _, dns := range task.GetSpec().GetIdentity().GetDnsNames() {
		if policy.AllowsIdentityDNS(dns) && !servicehost.Reserved(dns) && !slices.Contains(names.DNS, dns) {
			names.DNS = append(names.DNS, dns)
		}
	}
	return ca.IssueSVID(s.Cert, s.key, pub, names, now, TTL(v.Cluster(), zone))
}
