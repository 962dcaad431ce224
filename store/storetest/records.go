package storetest

import (
	"crypto/rand"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// The functions in this file return valid records for tests, each with a new ID. The rules accept a
// record once the records that it refers to exist.

// Hash returns 32 random bytes that can stand in for the hash of a key.
func Hash() []byte {
	h := make([]byte, 32)
	rand.Read(h)
	return h
}

// Genesis returns the operations of a cluster's first command, which create the cluster, the
// default zone and one manager.
func Genesis(clusterID, nodeID string) []*api.Operation {
	return []*api.Operation{store.Put(Cluster(clusterID), 0), store.Put(Zone(warden.DefaultZone), 0), store.Put(Manager(nodeID), 0)}
}

// Cluster returns a cluster record whose certificates and keys are stand-ins.
func Cluster(id string) *api.Cluster {
	return &api.Cluster{Id: id, RootCert: []byte("root"), IssuingCert: []byte("issuing"), SealedIssuingKey: []byte("sealed"), IssuingGeneration: 1,
		LeafTtlNs: int64(warden.LeafTTLDefault), Keyset: []byte("keyset"), KeysetGeneration: 1, ApplyVersion: warden.ApplyVersion}
}

// CompanyIssuer returns a company CA that signs from the time now on, for a year. Its certificate
// and key are stand-ins.
func CompanyIssuer(serial string, now int64) *api.CompanyIssuer {
	end := time.Unix(0, now).UTC().AddDate(1, 0, 0).Truncate(time.Second).UnixNano()
	return &api.CompanyIssuer{Serial: serial, SignedBy: "Example Issuing CA", NotAfterNs: end, SignsFromNs: now, Crl: []byte("list"),
		SealedKey: []byte("sealed"), Chain: [][]byte{[]byte("certificate")}, ChainNotAfterNs: end,
		Limits: CompanyRequest().Limits, Requested: CompanyRequest().Limits}
}

// CompanyRequest returns a request for a company CA, whose CSR and key are stand-ins.
func CompanyRequest() *api.CompanyRequest {
	limits := &api.CompanyLimits{Domains: []string{"shop.example.org"}}
	return &api.CompanyRequest{Csr: []byte("request"), SealedKey: []byte("sealed"), Limits: limits}
}

// Zone returns a zone.
func Zone(name string) *api.Zone { return &api.Zone{Id: warden.NewID(), Name: name} }

// Manager returns a drained manager in the default zone. It has no token, like the manager that
// creates a cluster.
func Manager(id string) *api.Node {
	return &api.Node{Id: id, Hostname: "m-" + id[:4], Role: api.Role_ROLE_MANAGER, DesiredRole: api.Role_ROLE_MANAGER, WasManager: true, Zone: warden.DefaultZone,
		Availability: api.Availability_AVAILABILITY_DRAIN, Address: "127.0.0.1:2377", KeyHash: Hash()}
}

// Token returns a token for the default zone that has unlimited uses and is valid for an hour.
func Token(role api.Role) *api.Token {
	return &api.Token{Id: warden.NewID()[:12], Role: role, ExpiresNs: time.Now().Add(time.Hour).UnixNano(), Key: Hash(), RootHash: Hash()}
}

// Node returns an active node with 4 CPUs, 8 GiB of memory, and the role and zone of the token.
// Join adds it to the cluster.
func Node(hostname string, token *api.Token) *api.Node {
	n := &api.Node{Id: warden.NewID(), Hostname: hostname, Role: token.GetRole(), DesiredRole: token.GetRole(), Zone: token.GetZone(),
		Availability: api.Availability_AVAILABILITY_ACTIVE, KeyHash: Hash(), JoinKeyHash: Hash(), TokenId: token.GetId(),
		Description: &api.NodeDescription{Hostname: hostname, Os: "linux", Arch: "amd64", NanoCpus: 4e9, MemoryBytes: 8 << 30, ApplyVersion: warden.ApplyVersion, SecretMounts: "detached"}}
	if n.Zone == "" {
		n.Zone = warden.DefaultZone
	}
	return n
}

// Join returns the operations that add the node: one uses its token, and one stores its record.
func Join(n *api.Node) []*api.Operation {
	return []*api.Operation{UseToken(n.GetTokenId()), store.Put(n, 0)}
}

// UseToken returns the operation that counts one use of the token.
func UseToken(id string) *api.Operation {
	return &api.Operation{Of: &api.Operation_UseToken{UseToken: &api.UseToken{TokenId: id}}}
}

// Network returns a network that is open to the zones.
func Network(name string, zones ...string) *api.Network {
	return &api.Network{Id: warden.NewID(), Name: name, Zones: zones}
}

// Attach gives the service's tasks their own network namespace and attaches them to the networks.
// It returns s.
func Attach(s *api.Service, networks ...*api.Network) *api.Service {
	s.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
	for _, n := range networks {
		s.Spec.Task.Network.Networks = append(s.Spec.Task.Network.Networks, &api.NetworkAttachment{NetworkId: n.GetId(), NetworkName: n.GetName()})
	}
	return s
}

// Port returns a TCP port that is published on every node of the service's zone and of the given
// zones.
func Port(target, published uint32, zones ...string) *api.PortConfig {
	return &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Target: target, Published: published, Mode: api.PublishMode_PUBLISH_INGRESS, Zones: zones}
}

// Connect returns the operation with which the node reports its tunnel keys. Without keys, the node
// reports that it cannot connect tasks.
func Connect(n *api.Node, keys ...[]byte) *api.Operation {
	d := api.Clone(n.GetDescription())
	if d == nil {
		d = &api.NodeDescription{Hostname: n.GetHostname()}
	}
	d.Network = &api.NetworkReport{Tunnel: "kernel"}
	for _, k := range keys {
		d.Network.Keys = append(d.Network.Keys, &api.TunnelKey{PublicKey: k, Port: warden.TunnelPort})
	}
	return &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: n.GetId(), Description: d}}}
}

// Report returns the operation that moves the task to the state, as its node reports it.
func Report(t *api.Task, state api.TaskState) *api.Operation {
	return &api.Operation{Of: &api.Operation_ReportTask{ReportTask: &api.ReportTask{TaskId: t.GetId(), NodeId: t.GetNodeId(),
		Status: &api.TaskStatus{State: state}}}}
}

// Service returns a service of one replica.
func Service(name, zone string, secrets ...*api.SecretReference) *api.Service {
	return &api.Service{Id: warden.NewID(), Spec: &api.ServiceSpec{Name: name, Replicas: 1, Task: &api.TaskSpec{
		Image: "host", Command: []string{"sleep", "60"}, Zone: zone, Secrets: secrets, Resources: &api.Resources{}, Restart: api.RestartCondition_RESTART_ANY}}}
}

// Task returns a new task of the service, not placed.
func Task(s *api.Service, slot uint64) *api.Task {
	return &api.Task{Id: warden.NewID(), ServiceId: s.GetId(), ServiceName: s.GetSpec().GetName(), Slot: slot, DesiredState: api.TaskState_TASK_RUNNING,
		Status: &api.TaskStatus{State: api.TaskState_TASK_PENDING}, Spec: api.Clone(s.GetSpec().GetTask()), SpecVersion: s.GetSpecVersion()}
}

// Mount adds a volume mount for each source to the service's tasks. It returns s.
func Mount(s *api.Service, sources ...string) *api.Service {
	for _, source := range sources {
		s.Spec.Task.Mounts = append(s.Spec.Task.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: source, Target: fmt.Sprintf("/mnt/%d", len(s.Spec.Task.Mounts))})
	}
	return s
}

// Placed returns a copy of the task that is assigned to the node.
func Placed(t *api.Task, nodeID string) *api.Task {
	t = api.Clone(t)
	t.NodeId, t.Status = nodeID, &api.TaskStatus{State: api.TaskState_TASK_ASSIGNED}
	return t
}

// Advance returns the operation that moves the service's update to the given state. A completed
// update or rollback is marked as steady.
func Advance(s *api.Service, to api.UpdateState) *api.Operation {
	return &api.Operation{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: &api.AdvanceUpdate{ServiceId: s.GetId(), Index: s.GetUpdateStatus().GetIndex(),
		State: to, Steady: to == api.UpdateState_UPDATE_COMPLETED || to == api.UpdateState_UPDATE_ROLLED_BACK, Message: "because"}}}
}

// Secret returns a secret whose current version is 1. SecretVersion returns the record for that
// version.
func Secret(name string, zones ...string) *api.Secret {
	return &api.Secret{Id: warden.NewID(), Name: name, Zones: zones, CurrentVersion: 1}
}

// SecretVersion returns a version of the secret, whose ciphertext is a stand-in.
func SecretVersion(s *api.Secret, version uint64) *api.SecretVersion {
	return &api.SecretVersion{Id: store.SecretVersionID(s.GetId(), version), SecretId: s.GetId(), Version: version,
		Ciphertext: []byte("ciphertext"), WrappedKey: []byte("wrapped"), SizeBytes: 10, KeysetGeneration: 1}
}

// Reference returns a reference to version 1 of the secret, with the secret's name as the file
// name.
func Reference(s *api.Secret) *api.SecretReference {
	return &api.SecretReference{SecretId: s.GetId(), SecretName: s.GetName(), Version: 1, Target: s.GetName(), Mode: 0o400}
}
