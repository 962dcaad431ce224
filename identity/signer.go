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
	"warden/internal/keys/jwtsvid"
	"warden/internal/network/servicehost"
	"warden/secrets"
	"warden/taskspec"
)

// KeyPurpose is the purpose to which the sealed keys of workload CAs are bound.
const KeyPurpose = "workload-ca-key"

// CompanyKeyPurpose is the purpose to which the sealed keys of company CAs are bound.
const CompanyKeyPurpose = "company-ca-key"

// Signer is a workload CA with its opened key. Safe for concurrent use.
type Signer struct {
	Cert *x509.Certificate
	key  crypto.Signer

	TokenKey string          // the bytes of WorkloadCA.TokenKey
	tokens   *jwtsvid.Signer // nil if TokenKey is empty
}

// Open returns the CA that signs for the cluster's tasks. The cluster must have a workload CA.
func Open(c *api.Cluster) (*Signer, error) {
	w := c.GetWorkloadCa()
	s, err := open(openingWorkloadCA, c, w.GetCert(), w.GetSealedKey(), KeyPurpose)
	if err != nil || len(w.TokenKey) == 0 {
		return s, err
	}
	s.TokenKey = string(w.TokenKey)
	s.tokens, err = openTokenKey(c)
	if err != nil {
		return nil, err
	}
	return s, nil
}

const openingWorkloadCA = "opening the workload CA"

func open(op string, c *api.Cluster, certDER, sealed []byte, purpose string) (*Signer, error) {
	cert, err := x509.ParseCertificate(certDER)
	if err != nil {
		return nil, warden.Recode(warden.CodeCorrupt, op, err)
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	der, err := ks.Open(sealed, c.Id, purpose)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	defer clear(der)
	key, err := ca.ParseKey(der)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	return &Signer{Cert: cert, key: key}, nil
}

// newCA returns a new workload CA, whose key is sealed with c's keyset.
func newCA(c *api.Cluster, now time.Time) (cert, sealed []byte, err error) {
	cert, key, err := ca.NewWorkloadCA(c.Id, TrustDomain(c), now)
	if err != nil {
		return nil, nil, err
	}
	sealed, err = sealKey(c, key, KeyPurpose)
	return cert, sealed, err
}

// sealKey seals a private key with c's keyset.
func sealKey(c *api.Cluster, key crypto.Signer, purpose string) ([]byte, error) {
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "encoding a key", err)
	}
	defer clear(der)
	return ks.Seal(der, c.Id, purpose)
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
	task, zone, err := entitled(op, v, nodeID, k.GetTaskId())
	if err != nil {
		return nil, err
	}
	name := task.GetServiceName()
	pub, err := publicKey(op, k)
	if err != nil {
		return nil, err
	}
	names := ca.SVIDNames{
		Path:    pathOf(task, zone),
		Subject: pkix.Name{CommonName: name, OrganizationalUnit: []string{zone.GetName()}},
		DNS:     []string{strings.ToLower(name), servicehost.Of(name), servicehost.OfTask(task)},
	}
	policy := zone.GetTaskPolicy().Values()
	for _, dns := range task.GetSpec().GetIdentity().GetDnsNames() {
		if policy.AllowsIdentityDNS(dns) && !servicehost.Reserved(dns) && !slices.Contains(names.DNS, dns) {
			names.DNS = append(names.DNS, dns)
		}
	}
	return ca.IssueSVID(s.Cert, s.key, pub, names, now, TTL(v.Cluster(), zone))
}

func publicKey(op string, k *api.TaskKey) (*ecdsa.PublicKey, error) {
	pub, err := ecdsa.ParseUncompressedPublicKey(elliptic.P256(), k.GetPublicKey())
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the key is not a P-256 key")
	}
	return pub, nil
}

// entitled returns the records of a task and of its zone, if the node may have credentials for that
// task. Errors: see Sign.
func entitled(op string, v Records, nodeID, taskID string) (*api.Task, *api.Zone, error) {
	task, node := v.Task(taskID), v.Node(nodeID)
	zone := v.Zone(task.GetSpec().GetZone())
	// The desired state counts too, because only the node reports that a task has ended.
	meantToRun := Holds(task) && task.GetDesiredState() == api.TaskState_TASK_RUNNING
	inNodesZone := zone != nil && zone.GetName() == node.GetZone()
	switch {
	case node == nil || task.GetNodeId() != nodeID:
		return nil, nil, warden.Errorf(warden.CodeForeign, op, "node %s has no such task", nodeID)
	case task.GetSpec().GetIdentity() == nil:
		return nil, nil, warden.Errorf(warden.CodeDenied, op, "the task has no identity")
	// Without HadIdentity, the removal of the node would start no rotation.
	case !node.GetHadIdentity():
		return nil, nil, warden.Errorf(warden.CodeDenied, op, "the task was placed before all managers were upgraded: replace it with `wardenctl service update --force`")
	case !meantToRun || !inNodesZone:
		return nil, nil, warden.Errorf(warden.CodeConflict, op, "the task has ended or must stop")
	}
	if err := taskspec.CheckIdentityName(task.GetServiceName()); err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	return task, zone, nil
}

// pathOf returns the path of a task's SPIFFE ID.
func pathOf(task *api.Task, zone *api.Zone) string {
	return jwtsvid.ServicePath(zone.GetName(), task.GetServiceName())
}
