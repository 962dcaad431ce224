package state

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
)

func TestDecidesOnRoots(t *testing.T) {
	s := &scene{t: t}
	var next *api.Cluster
	var root *api.OldRoot
	s.try("checkRoot", func() {
		s.cluster.RootCert, s.cluster.IssuingGeneration = []byte("old"), 1
		root = &api.OldRoot{Cert: []byte("old"), IssuingCert: []byte("issuing"), Handover: []byte("handover")}
		next = &api.Cluster{RootCert: []byte("new"), IssuingGeneration: 2, OldRoots: []*api.OldRoot{root},
			RootRotation: &api.RootRotation{Generation: 2}}
	}, func() any { return warden.CodeOf(checkRoot(s.cluster, next)) }, []variant{
		{"a rotation", accepted, nil},
		{"no old root", warden.CodeInvalid, func() { next.OldRoots = nil }},
		{"another old root", warden.CodeInvalid, func() { root.Cert = []byte("other") }},
		{"an old root that is retired at once", warden.CodeInvalid, func() { root.LeftNs = 1 }},
		{"the same issuing CA", warden.CodeInvalid, func() { s.cluster.IssuingGeneration = 2 }},
		{"the rotation of another issuing CA", warden.CodeInvalid, func() { next.RootRotation.Generation = 1 }},
		{"the current root as an old one", warden.CodeInvalid, func() { next.RootCert = root.Cert }},
		{"a trusted old root after the rotation", warden.CodeInvalid, func() { next.RootRotation.EndedNs = 1 }},
		{"the end of the rotation", accepted, func() { s.cluster.RootCert, root.LeftNs, next.RootRotation.EndedNs = next.RootCert, 1, 1 }},
	})
}

func TestDecidesOnSettings(t *testing.T) {
	s := &scene{t: t}
	var a, b *api.BackupRecipient
	s.try("checkBackupRecipients", func() {
		a = &api.BackupRecipient{Key: "a", Id: api.BackupKeyID("a"), Name: "a"}
		b = &api.BackupRecipient{Key: "b", Id: api.BackupKeyID("b"), Name: "b"}
		s.cluster.BackupRecipients = []*api.BackupRecipient{a, b}
	}, func() any { return warden.CodeOf(checkBackupRecipients(s.cluster)) }, []variant{
		{"two recipients", accepted, nil},
		{"no names", accepted, func() { a.Name, b.Name = "", "" }},
		{"one name", warden.CodeExists, func() { b.Name = a.Name }},
		{"one key", warden.CodeExists, func() { b.Key, b.Id = a.Key, a.Id }},
	})
	s.try("KnowsRules", func() { s.cluster.ApplyVersion = 1 }, func() any { return warden.CodeOf(viewOf(s.begin()).KnowsRules(0)) }, []variant{
		{"the first release under its own rules", accepted, nil},
		{"the first release under newer rules", warden.CodeUnsupported, func() { s.cluster.ApplyVersion++ }},
	})
	var next *api.Cluster
	s.try("checkRetention", func() {
		s.cluster.AuditRetentionNs = 1
		next = api.Clone(s.cluster)
	}, func() any { return checkRetention(s.cluster, next) == nil }, []variant{
		{"an unchanged retention", true, nil},
		{"a new retention that is too short", false, func() { next.AuditRetentionNs++ }},
		{"a retention that older rules did not check", false, s.before(warden.AuditVersion)},
		{"older rules", true, func() { next.ApplyVersion, next.AuditRetentionNs = warden.AuditVersion-1, 2 }},
	})
}

func TestDecidesOnNodes(t *testing.T) {
	s := &scene{t: t}
	hash := func(b byte) []byte { return bytes.Repeat([]byte{b}, hashBytes) }
	var next *api.Node
	setUp := func() {
		s.node.Id, s.node.Availability = warden.NewID(), api.Availability_AVAILABILITY_ACTIVE
		s.node.KeyHash, s.node.NextKeyHash, s.node.JoinKeyHash = hash(1), hash(2), hash(3)
		next = api.Clone(s.node)
	}
	s.try("ruleNode", setUp, func() any { return warden.CodeOf(ruleNode(s.begin(), s.node, next)) }, []variant{
		{"no change", accepted, nil},
		{"another host name", warden.CodeInvalid, func() { next.Hostname = "w2" }},
		{"another token", warden.CodeInvalid, func() { next.TokenId = "other" }},
		{"another first key", warden.CodeInvalid, func() { next.JoinKeyHash = hash(4) }},
		{"the announced key", accepted, func() { next.KeyHash = hash(2) }},
		{"another key", warden.CodeWrongKey, func() { next.KeyHash = hash(4) }},
		{"another key after a restore", accepted, func() { next.KeyHash, s.node.Restored = hash(4), true }},
		{"negative processors", warden.CodeInvalid, func() { next.Description.NanoCpus = -1 }},
		{"too many processors", warden.CodeInvalid, func() { next.Description.NanoCpus = resourceMax + 1 }},
		{"negative memory", warden.CodeInvalid, func() { next.Description.MemoryBytes = -1 }},
		{"too much memory", warden.CodeInvalid, func() { next.Description.MemoryBytes = resourceMax + 1 }},
	})
	restore := func() { s.node.Restored, s.cmd.Actor.Name = true, "restore" }
	s.try("WasManager", setUp, func() any { ruleNode(s.begin(), s.node, next); return next.WasManager }, []variant{
		{"a proposed mark", false, func() { next.WasManager = true }},
		{"a stored mark", true, func() { s.node.WasManager = true }},
		{"a promotion", true, func() { next.DesiredRole = api.Role_ROLE_MANAGER }},
		{"a restore", false, restore},
		{"a restore that knows of a promotion", true, func() { restore(); next.WasManager = true }},
	})
	s.try("mayHaveManagerData", func() {
		s.node.Role, s.node.TokenId, s.node.Description = api.Role_ROLE_MANAGER, "token", nil
	}, func() any { return mayHaveManagerData(s.begin(), s.node) }, []variant{
		{"a manager before its first session", false, nil},
		{"after its first session", true, func() { s.node.Description = &api.NodeDescription{} }},
		{"the first manager", true, func() { s.node.TokenId = "" }},
		{"older rules", true, s.before(warden.WithdrawVersion)},
		{"a worker", false, func() { s.node.Role, s.node.TokenId = api.Role_ROLE_WORKER, "" }},
	})
	s.try("ruleManagerEnters", func() {
		s.service.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Published: 2377}}
		next = &api.Node{Zone: "team", Role: api.Role_ROLE_MANAGER, Address: "192.0.2.1:2377"}
	}, func() any { return warden.CodeOf(ruleManagerEnters(s.begin(), s.node, next)) }, []variant{
		{"a manager whose port is published", warden.CodeInUse, nil},
		{"a worker", accepted, func() { next.Role = api.Role_ROLE_WORKER }},
		{"a held cluster", accepted, func() { s.cluster.Restore = &api.Restore{Held: true} }},
		{"a restore", accepted, restore},
		{"older rules", accepted, s.before(warden.ManagerPortsVersion)},
	})
}

func TestDecidesOnReportsOfNodes(t *testing.T) {
	s := &scene{t: t}
	var report *api.DescribeNode
	setUp := func() { report = &api.DescribeNode{NodeId: "node", Description: &api.NodeDescription{Hostname: "w2"}} }
	taken := func() { s.add(&api.Node{Id: "other", Hostname: "W2"}) }
	s.try("describeNode", setUp, func() any {
		x := s.begin()
		describeNode(x, report)
		return x.node("node").GetHostname()
	}, []variant{
		{"a new name", "w2", nil},
		{"no name", "w1", func() { report.Description.Hostname = "" }},
		{"the name of another node", "w1", taken},
		{"older rules", "w1", s.before(warden.HostnamesVersion)},
		{"an unknown node", "", func() { s.node = nil }},
		{"a removed node", "w1", func() { s.add(&api.Tombstone{Id: "node"}) }},
		{"an invalid description", "w1", func() { report.Description.NanoCpus = -1 }},
		{"an invalid address", "w1", func() { report.Ip = string(bytes.Repeat([]byte("1"), ipMax+1)) }},
	})
	s.try("Described", func() { setUp(); s.node.Description.Hostname = "w2" }, func() any {
		return viewOf(s.begin()).Described(s.node, report.Description, report.Ip)
	}, []variant{
		{"a free name", false, nil},
		{"the node's name", true, func() { s.node.Hostname = "w2" }},
		{"the name of another node", true, taken},
		{"older rules", true, s.before(warden.HostnamesVersion)},
		{"another address", false, func() { taken(); report.Ip = "192.0.2.1" }},
		{"another description", false, func() { taken(); report.Description.Os = "linux" }},
	})
	var key *api.TunnelKey
	s.try("connectNode", func() {
		key = &api.TunnelKey{PublicKey: make([]byte, tunnelKeyBytes), Port: 1}
		s.node.Network = &api.NodeNetwork{Number: 1}
		s.node.Description.Network = &api.NetworkReport{Keys: []*api.TunnelKey{key}}
	}, func() any { connectNode(s.begin(), s.node); return len(s.node.Network.Keys) }, []variant{
		{"a key", 1, nil},
		{"a short key", 0, func() { key.PublicKey = key.PublicKey[1:] }},
		{"no port", 0, func() { key.Port = 0 }},
		{"a port out of range", 0, func() { key.Port = portMax + 1 }},
		{"the key of another node", 0, func() { s.add(&api.Node{Id: "other", Network: &api.NodeNetwork{Keys: []*api.TunnelKey{key}}}) }},
		{"too many keys", tunnelKeysMax, func() { s.node.Description.Network.Keys = []*api.TunnelKey{key, key, key, key, key} }},
	})
}

func TestDecidesOnAuditRecords(t *testing.T) {
	s := &scene{t: t}
	report := &api.Operation{Of: &api.Operation_CountNodes{CountNodes: &api.CountNodes{ServiceId: "service"}}}
	advance := &api.Operation{Of: &api.Operation_AdvanceUpdate{AdvanceUpdate: &api.AdvanceUpdate{ServiceId: "service"}}}
	rollBack := &api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: "service"}}}
	command := func(ops ...*api.Operation) func() { return func() { s.cmd.Operations = ops } }
	s.try("askedActions", nil, func() any {
		asked := map[Key]string{}
		s.begin().askedActions(asked)
		return asked[Key{api.Kind_KIND_SERVICE, "service"}]
	}, []variant{
		{"a report, then an advance", advances, command(report, advance)},
		{"an advance, then a report", advances, command(advance, report)},
		{"an advance, then a rollback", "roll back service", command(advance, rollBack)},
		{"a rollback, then an advance", "roll back service", command(rollBack, advance)},
	})
	var marked Record
	s.try("changeRecords", nil, func() any {
		x := s.begin()
		kind, _ := Unwrap(Wrap(marked))
		x.mark(kind, marked)
		return len(x.changeRecords())
	}, []variant{
		{"a marked service", 0, func() { marked = s.service }},
		{"a marked volume", 0, func() { marked = &api.Volume{Id: "node/data"} }},
		{"a marked node", 1, func() { marked = s.node }},
	})
	removal := &api.Operation{Of: &api.Operation_Delete{Delete: &api.Delete{Kind: api.Kind_KIND_TASK, Id: "task"}}}
	s.try("removedTask", func() { s.cmd.Action = "remove task"; command(removal)() }, func() any { return s.begin().removedTask() != nil }, []variant{
		{"a removal", true, nil},
		{"no action", false, func() { s.cmd.Action = "" }},
		{"a further operation", false, command(removal, report)},
	})
	var cause error
	s.try("refusalRecords", func() {
		s.byOperator()
		s.cmd.Action, cause = "create service", invalid("a mistake")
	}, func() any { return len(s.begin().refusalRecords(cause)) }, []variant{
		{"a mistake", 0, nil},
		{"a bound", 1, func() { cause = boundError{cause, "quota"} }},
		{"a denial", 1, func() { cause = warden.Errorf(warden.CodeDenied, "", "no") }},
		{"a denial under older rules", 0, func() { cause = warden.Errorf(warden.CodeDenied, "", "no"); s.before(warden.AuditVersion)() }},
	})
}

func TestDecidesOnSharedMetadata(t *testing.T) {
	s := &scene{t: t}
	var last *api.Meta
	var next Record
	s.try("store", func() {
		last, next = &api.Meta{Version: 1, CreatedNs: sceneNow, UpdatedNs: sceneNow}, &api.Task{Id: "new"}
	}, func() any {
		x := s.begin()
		x.meta = last
		kind, _ := Unwrap(Wrap(next))
		x.store(kind, nil, next)
		return next.GetMeta() == last
	}, []variant{
		{"a task like the last record", true, nil},
		{"a zone", false, func() { next = &api.Zone{Id: "new", Name: "new"} }},
		{"another version", false, func() { last.Version++ }},
		{"another time of creation", false, func() { last.CreatedNs-- }},
		{"another time of update", false, func() { last.UpdatedNs-- }},
	})
}

func TestDecidesWhatALensYields(t *testing.T) {
	s := &scene{t: t}
	s.try("Services", func() { s.otherService("web") }, func() any { return len(viewOf(s.begin()).Narrow(s.operator).Services()) }, []variant{
		{"two services of the zone", 2, nil},
		{"one service of another zone", 1, func() { s.service.Spec.Task.Zone = "pci" }},
	})
}

func TestDecidesOnRemovedAndRestoredNodes(t *testing.T) {
	s := &scene{t: t}
	s.try("Issued", func() { s.node.Id, s.node.Issued = warden.NewID(), []*api.IssuedCertificate{{}} }, func() any {
		tombstone := &api.Tombstone{Id: s.node.Id, Hostname: "w1", Role: api.Role_ROLE_WORKER, Zone: "team"}
		if err := ruleTombstone(s.begin(), nil, tombstone); err != nil {
			t.Fatal(err)
		}
		return len(tombstone.Issued)
	}, []variant{
		{"a node with a certificate", 1, nil},
		{"older rules", 0, s.before(warden.ServingVersion)},
	})
	s.try("ruleReturn", nil, func() any {
		ruleReturn(s.begin(), s.node)
		return []any{s.node.Restored, s.node.ApprovedNs}
	}, []variant{
		{"no approval", []any{true, 0}, nil},
		{"an approval", []any{false, sceneNow}, func() { s.node.ApprovedNs = 1 }},
	})
}
