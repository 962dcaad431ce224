package state

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store/state/internal/rewind"
	"warden/taskspec"
)

func TestDecidesWhoNeedsAKey(t *testing.T) {
	s := &scene{t: t}
	var op *api.Operation
	s.try("operation", func() {
		s.byOperator()
		s.operator.Keys, op = nil, &api.Operation{}
	}, func() any { return warden.CodeOf(s.begin().guard().operation(op)) }, []variant{
		{"a note", warden.CodeDenied, func() { op.Of = &api.Operation_Note{Note: &api.AuditNote{}} }},
		{"the note of a refusal", accepted, func() { op.Of = &api.Operation_Note{Note: &api.AuditNote{Code: "denied"}} }},
		{"an invitation", accepted, func() { op.Of = &api.Operation_AcceptInvitation{AcceptInvitation: &api.AcceptInvitation{}} }},
		{"a renewal", accepted, func() { op.Of = &api.Operation_RenewKey{RenewKey: &api.RenewKey{}} }},
		{"an export", accepted, func() { op.Of = &api.Operation_ExportKey{ExportKey: &api.ExportKey{}} }},
		{"an ID token", accepted, func() { op.Of = &api.Operation_AcceptIdToken{AcceptIdToken: &api.AcceptIDToken{}} }},
		{"an ID token under older rules", warden.CodeDenied, func() {
			s.before(warden.OIDCVersion)()
			op.Of = &api.Operation_AcceptIdToken{AcceptIdToken: &api.AcceptIDToken{}}
		}},
	})
}

func TestDecidesOnChains(t *testing.T) {
	s := &scene{t: t}
	var next *api.Zone
	s.try("continuesChain", func() {
		s.zone.Guard = &api.ZoneGuard{Length: 2, Pin: []byte("pin")}
		next = api.Clone(s.zone)
	}, func() any { return continuesChain(s.zone, next) }, []variant{
		{"no change", true, nil},
		{"a longer chain", true, func() { next.Guard.Length++ }},
		{"a shorter chain", false, func() { next.Guard.Length-- }},
		{"another chain of the same length", false, func() { next.Guard.Pin = nil }},
		{"a first chain", false, func() { s.zone.Guard = nil }},
		{"the removal of the zone", false, func() { next = nil }},
		{"another setting", false, func() { next.DeployOnManagers = true }},
	})
	var kind api.Kind
	s.try("unknown", func() { kind = api.Kind_KIND_CHARTER_ITEM }, func() any { return s.begin().unknown(kind) }, []variant{
		{"an item of a charter", false, nil},
		{"an item of a charter under older rules", true, s.before(warden.GuardVersion)},
		{"an operator", false, func() { kind, s.cluster.ApplyVersion = api.Kind_KIND_OPERATOR, warden.OperatorsVersion }},
		{"an operator under older rules", true, func() { kind, s.cluster.ApplyVersion = api.Kind_KIND_OPERATOR, warden.OperatorsVersion-1 }},
	})
}

func TestDecidesOnAuthors(t *testing.T) {
	s := &scene{t: t}
	var next *api.Secret
	var maker *api.Task
	setUp := func() {
		s.secret.Author, s.secret.Login = "bob", &api.RegistryLogin{Registry: "a.example"}
		s.byOperator()
		next, maker = api.Clone(s.secret), nil
		next.CurrentVersion++
	}
	write := func() *api.Secret {
		x := s.begin()
		x.maker = maker
		setAuthor(x, x.find(api.Kind_KIND_SECRET, "secret"), next)
		return next
	}
	byJob := func() { maker, s.cmd.Actor = s.task, &api.Actor{Kind: "system"} }
	byAdmin := func() { s.operator.Grants = []*api.Grant{{Role: policy.Admin}} }
	s.try("Author", setUp, func() any { return write().Author }, []variant{
		{"a new password of a login", "alice", nil},
		{"a new secret", "alice", func() { s.secret, next.Login = nil, nil }},
		{"a new value of a secret", "bob", func() { next.Login = nil }},
		{"a password from a job", "bob", byJob},
		{"the same password", "bob", func() { next.CurrentVersion-- }},
		{"a further zone", "alice", func() { next.CurrentVersion, next.Zones = 1, []string{"team", "pci"} }},
	})
	s.try("DeployerWrote", setUp, func() any { return write().DeployerWrote }, []variant{
		{"a deployer's value", true, nil},
		{"the same value", false, func() { next.CurrentVersion-- }},
		{"an admin's value", false, byAdmin},
		{"an admin's value after a deployer's", true, func() { byAdmin(); s.secret.DeployerWrote = true }},
		{"a job's value", true, byJob},
		{"a protected job's value", false, func() { byJob(); s.protect() }},
	})
	var old Record
	var tombstone *api.Tombstone
	s.try("Maintainer", func() {
		s.byOperator()
		old, tombstone = nil, &api.Tombstone{Id: "node", Compromised: true, Maintainer: "forged"}
	}, func() any { setAuthor(s.begin(), old, tombstone); return tombstone.Maintainer }, []variant{
		{"a compromised node", "alice", nil},
		{"an ordinary removal", "", func() { tombstone.Compromised = false }},
		{"a removal by an admin", "", byAdmin},
		{"a later change", "bob", func() { old = &api.Tombstone{Maintainer: "bob"} }},
	})
}

func TestDecidesOnProtectedServices(t *testing.T) {
	s := &scene{t: t}
	var job *api.Service
	s.try("checkAdminsWrote", func() {
		s.useSecret()
		s.protect()
		s.service.Author, s.secret.Author, job = "admin", "admin", nil
	}, func() any {
		file, maker := func(string) *api.Secret { return s.secret }, func(string) *api.Service { return job }
		return warden.CodeOf(checkAdminsWrote(s.service, s.zone.TaskPolicy, file, maker))
	}, []variant{
		{"an admin's secret", accepted, nil},
		{"a deployer's secret", warden.CodeInUse, func() { s.secret.DeployerWrote = true }},
		{"a secret without an author", warden.CodeInUse, func() { s.secret.Author = "" }},
		{"a secret without an author and without zones", accepted, func() { s.secret.Author, s.secret.Zones = "", nil }},
		{"a protected maker", accepted, func() { job = s.service }},
		{"an unprotected maker", warden.CodeInUse, func() { job = s.otherService("job") }},
		{"a maker in another zone", warden.CodeInUse, func() { job = api.Clone(s.service); job.Spec.Task.Zone = "pci" }},
	})
	var other *api.Service
	s.try("checkAntiAffinities", func() {
		s.service.Spec.Placement = &api.Placement{AntiAffinities: []string{"service==web"}}
		other = s.otherService("web")
		other.Spec.Placement = nil
	}, func() any {
		return warden.CodeOf(checkAntiAffinities(s.begin(), s.node, &api.Task{ServiceId: "web", ServiceName: "web", Spec: other.Spec.Task}))
	}, []variant{
		{"a service that another one avoids", warden.CodeNoFit, nil},
		{"a protected service", accepted, func() { s.protect(); s.zone.TaskPolicy.ProtectedServices[0].Name = "web" }},
	})
}

func TestDecidesOnLogins(t *testing.T) {
	const registry = "a.example"
	s := &scene{t: t}
	login := func() {
		s.secret.Name, s.secret.Login = taskspec.LoginName(registry), &api.RegistryLogin{Registry: registry, User: "ci"}
	}
	var old *api.Secret
	further := func() { s.secret.Name = taskspec.FurtherLoginName(registry, s.secret.Id) }
	s.try("ruleLogin", func() { login(); s.secret.Id, old = warden.NewID(), nil }, func() any {
		return warden.CodeOf(ruleLogin(s.begin(), api.Kind_KIND_SECRET, old, s.secret))
	}, []variant{
		{"a first login", accepted, nil},
		{"a further login", accepted, further},
		{"a further login under older rules", warden.CodeInvalid, func() { further(); s.before(warden.ZoneLoginsVersion)() }},
		{"another name", warden.CodeInvalid, func() { s.secret.Name = "password" }},
		{"a config", warden.CodeInvalid, func() { s.secret.Config = true }},
		{"a URL as the registry", warden.CodeInvalid, func() {
			s.secret.Login.Registry = "https://" + registry
			s.secret.Name = taskspec.LoginName(s.secret.Login.Registry)
		}},
		{"no registry", warden.CodeInvalid, func() { s.secret.Login.Registry, s.secret.Name = "", taskspec.LoginName("") }},
		{"an unchanged login", accepted, func() { old = s.secret }},
		{"a change of the registry", warden.CodeInvalid, func() { old = &api.Secret{Login: &api.RegistryLogin{Registry: "b.example"}} }},
		{"the end of a login without a registry", warden.CodeInvalid, func() { old, s.secret.Login = &api.Secret{Login: &api.RegistryLogin{}}, nil }},
	})
	var open *api.Secret
	awaited := func() { s.secret.CurrentVersion, s.secret.Login.User = 0, "" }
	s.try("keepLogins", func() {
		login()
		s.byOperator()
		s.service.Spec.Task.Image = registry + "/db"
		open = &api.Secret{Id: "open", Name: "open", CurrentVersion: 1, Login: &api.RegistryLogin{Registry: registry, User: "admin"}}
		s.add(open)
	}, func() any {
		x := s.begin()
		x.remove(api.Kind_KIND_SECRET, s.secret)
		return warden.CodeOf(x.guard().keepLogins(x))
	}, []variant{
		{"a logout that uncovers the login without zones", warden.CodeDenied, nil},
		{"a logout that uncovers nothing", accepted, func() { s.others = nil }},
		{"a logout that uncovers a login of the zone", accepted, func() { open.Zones = []string{"team"} }},
		{"a logout from an unused registry", accepted, func() { s.service.Spec.Task.Image = "host" }},
		{"the removal of a secret", accepted, func() { s.secret.Login = nil }},
		{"a login that no job has made yet", accepted, awaited},
		{"such a login under older rules", warden.CodeDenied, func() { awaited(); s.before(warden.MadeLoginsVersion)() }},
	})
}

func TestDecidesOnTokens(t *testing.T) {
	s := &scene{t: t}
	var token *api.Token
	setUp := func() {
		token = &api.Token{Id: "token", Role: api.Role_ROLE_WORKER, Zone: "team", ExpiresNs: sceneNow + 1, UsesMax: 1,
			MinterId: "alice", MinterKeyId: "key"}
		s.add(token)
	}
	returnable := func() { token.Uses, s.node.TokenId, s.node.Description = 1, "token", nil }
	s.try("RevocableTokens", setUp, func() any { return len(viewOf(s.begin()).RevocableTokens(sceneNow)) }, []variant{
		{"an unused token", 1, nil},
		{"a revoked token", 0, func() { token.RevokedNs = 1 }},
		{"an expired token", 0, func() { token.ExpiresNs-- }},
		{"a token without a limit", 1, func() { token.Uses, token.UsesMax = 1, 0 }},
		{"a used token", 0, func() { token.Uses = 1 }},
		{"a use that may return", 1, returnable},
		{"a use that may return to a revoked token", 0, func() { returnable(); token.RevokedNs = 1 }},
		{"a use that may return to an expired token", 0, func() { returnable(); token.ExpiresNs-- }},
	})
	s.try("mayAdmit", setUp, func() any { return mayAdmit(token, sceneNow) }, []variant{
		{"a used join token", true, func() { token.Uses = 1 }},
		{"a revoked join token", false, func() { token.RevokedNs = 1 }},
		{"an expired join token", false, func() { token.ExpiresNs-- }},
		{"an invitation", true, func() { token.OperatorId = "bob" }},
		{"a used invitation", false, func() { token.OperatorId, token.Uses = "bob", 1 }},
	})
	s.try("revokeMinted", setUp, func() any {
		x := s.begin()
		revokeMinted(x, "alice")
		return x.token("token").RevokedNs != 0
	}, []variant{
		{"the same key and grant", false, nil},
		{"a removed key", true, func() { s.operator.Keys = nil }},
		{"a bound subject", false, func() { token.MinterKeyId, s.operator.Subjects = "CN=alice", []string{"CN=alice"} }},
		{"a lost grant", true, func() { s.operator.Grants = nil }},
		{"an admin's token for managers", false, func() { s.operator.Grants, token.Role = []*api.Grant{{Role: policy.Admin}}, api.Role_ROLE_MANAGER }},
	})
	var removal *api.Tombstone
	s.try("revokeTokensOfHost", func() { removal = &api.Tombstone{} }, func() any {
		x := s.begin()
		revokeTokensOfHost(x, s.node, removal)
		return len(x.after) > 0
	}, []variant{
		{"a worker", false, nil},
		{"a compromised worker", true, func() { removal.Compromised = true }},
		{"a manager", true, func() { removal.WasManager = true }},
		{"a manager under older rules", false, func() { removal.WasManager = true; s.before(warden.HostTokensVersion)() }},
	})
	var old, next *api.Node
	s.try("checkApprover", func() {
		setUp()
		s.cmd.Operations = []*api.Operation{{Of: &api.Operation_UseToken{UseToken: &api.UseToken{TokenId: "token"}}}}
		s.node.WasManager, s.node.ApprovedNs = true, 1
		old, next = s.node, &api.Node{ApprovedNs: 2}
	}, func() any { return warden.CodeOf(checkApprover(s.begin(), old, next)) }, []variant{
		{"a former manager", warden.CodeDenied, nil},
		{"an unchanged approval", accepted, func() { next.ApprovedNs = 1 }},
		{"the end of an approval", accepted, func() { next.ApprovedNs = 0 }},
		{"a new node", accepted, func() { old = nil }},
		{"older rules", accepted, s.before(warden.OperatorsVersion)},
	})
	s.try("checkPurpose", func() { token = &api.Token{OperatorId: "alice", UsesMax: 1} }, func() any {
		return warden.CodeOf(checkPurpose(s.begin(), token))
	}, []variant{
		{"an invitation", accepted, nil},
		{"with a role", warden.CodeInvalid, func() { token.Role = api.Role_ROLE_WORKER }},
		{"with a zone", warden.CodeInvalid, func() { token.Zone = "team" }},
		{"with a host name", warden.CodeInvalid, func() { token.Hostname = "w1" }},
		{"with two uses", warden.CodeInvalid, func() { token.UsesMax = 2 }},
	})
	s.try("checkAdmission", func() {
		setUp()
		s.cmd.Operations = []*api.Operation{{Of: &api.Operation_UseToken{UseToken: &api.UseToken{TokenId: "token"}}}}
		s.node.TokenId, s.node.JoinKeyHash = "token", []byte("hash")
	}, func() any { return warden.CodeOf(checkAdmission(s.begin(), s.node)) }, []variant{
		{"a token for any host", accepted, nil},
		{"a token for another host", warden.CodeBinding, func() { token.Hostname = "w2" }},
		{"another spelling", accepted, func() { token.Hostname = "W1" }},
		{"another spelling under older rules", warden.CodeBinding, func() { token.Hostname = "W1"; s.before(warden.HostnamesVersion)() }},
		{"the same spelling under older rules", accepted, func() { token.Hostname = "w1"; s.before(warden.HostnamesVersion)() }},
	})
}

func TestDecidesOnTheOrderOfGrants(t *testing.T) {
	s := &scene{t: t}
	var grants []*api.Grant
	s.try("checkGrants", func() {
		grants = []*api.Grant{{Role: "deployer", Zones: []string{"team"}}, {Role: "deployer", Zones: []string{"team"}, EndsNs: 1}}
	}, func() any { return warden.CodeOf(checkGrants(s.begin(), grants)) }, []variant{
		{"two ends of one role", accepted, nil},
		{"the wrong order", warden.CodeInvalid, func() { slices.Reverse(grants) }},
		{"one role twice under older rules", warden.CodeInvalid, s.before(warden.GrantsVersion)},
		{"two roles under older rules", accepted, func() { grants[1].Role = "maintainer"; s.before(warden.GrantsVersion)() }},
	})
}

func TestDecidesOnMaintainers(t *testing.T) {
	s := &scene{t: t}
	var next *api.Node
	s.try("nodeRight", func() { next = api.Clone(s.node) }, func() any { return nodeRight(s.node, next) }, []variant{
		{"a removal", policy.Drain, func() { next = nil }},
		{"another availability", policy.Drain, func() { next.Availability = api.Availability_AVAILABILITY_DRAIN }},
		{"a label", policy.Maintain, func() { next.Labels = map[string]string{"a": "b"} }},
		{"a move", policy.Maintain, func() { next.NextZone = "pci" }},
		{"an approval", policy.Maintain, func() { next.ApprovedNs = 1 }},
	})
	var tombstone *api.Tombstone
	s.try("tombstone", func() {
		s.byOperator()
		tombstone = &api.Tombstone{Id: "node", Hostname: "W1", Role: api.Role_ROLE_WORKER, Zone: "team"}
	}, func() any { return warden.CodeOf(s.begin().guard().tombstone(tombstone)) }, []variant{
		{"the node's facts", accepted, nil},
		{"another zone", warden.CodeConflict, func() { tombstone.Zone = "pci" }},
		{"another role", warden.CodeConflict, func() { tombstone.Role = api.Role_ROLE_MANAGER }},
		{"another host", warden.CodeConflict, func() { tombstone.Hostname = "w2" }},
		{"another key", warden.CodeConflict, func() { tombstone.KeyHashes = [][]byte{[]byte("other")} }},
	})
}

func TestDecidesOnDeployers(t *testing.T) {
	s := &scene{t: t}
	var old, next *api.Network
	setUp := func() {
		s.byOperator()
		s.node.Role = api.Role_ROLE_MANAGER
		old, next = nil, &api.Network{Id: warden.NewID(), Name: "net", Subnet: "192.168.7.0/24", Zones: []string{"team"}}
	}
	s.try("subnet", setUp, func() any { return warden.CodeOf(s.begin().guard().subnet(old, next)) }, []variant{
		{"a subnet beside a manager", warden.CodeDenied, nil},
		{"no subnet", accepted, func() { next.Subnet = "" }},
		{"a further zone", warden.CodeDenied, func() { old = &api.Network{} }},
		{"a new network under older rules", warden.CodeDenied, s.before(warden.ManagerPortsVersion)},
		{"a further zone under older rules", accepted, func() { old = &api.Network{}; s.before(warden.ManagerPortsVersion)() }},
	})
	s.try("DeployerSubnet", setUp, func() any { ruleNetwork(s.begin(), old, next); return next.DeployerSubnet }, []variant{
		{"a deployer's subnet", true, nil},
		{"no subnet", false, func() { next.Subnet = "" }},
		{"an admin's subnet", false, func() { s.operator.Grants = []*api.Grant{{Role: policy.Admin}} }},
		{"a change of an admin's network", false, func() { old = &api.Network{} }},
		{"a change of a deployer's network", true, func() { old = &api.Network{DeployerSubnet: true} }},
	})
	// The task has a secret that names no zone, so the deployer must not change what the task
	// reads.
	s.try("write", func() {
		s.byOperator()
		s.add(&api.Secret{Id: "open", Name: "open"})
		s.task.Spec = api.Clone(s.task.Spec)
		s.task.Spec.Secrets = []*api.SecretReference{{SecretId: "secret", Version: 1, OnChange: api.OnChange_ON_CHANGE_NONE}, {SecretId: "open", Version: 1}}
	}, func() any {
		next := api.Clone(s.secret)
		next.CurrentVersion++
		return warden.CodeOf(s.begin().guard().write(s.secret, next))
	}, []variant{
		{"a version that a foreign task gets in place", warden.CodeDenied, nil},
		{"a task that keeps its version", accepted, func() { s.task.Spec.Secrets[0].OnChange = 0 }},
		{"a task that was told to stop", accepted, func() { s.task.DesiredState = api.TaskState_TASK_SHUTDOWN }},
		{"a task that has ended", accepted, func() { s.task.Status.State = api.TaskState_TASK_FAILED }},
	})
}

func TestDecidesWhatAdmits(t *testing.T) {
	for _, c := range []struct {
		record Record
		want   bool
	}{
		{&api.Token{}, true},
		{&api.Token{RevokedNs: 1}, false},
		{&api.Node{}, false},
		{&api.Node{ApprovedNs: 1}, true},
		{&api.Zone{}, false},
	} {
		if got := rewind.Admits(c.record); got != c.want {
			t.Errorf("Admits(%T %[1]v) = %t, want %t", c.record, got, c.want)
		}
	}
}
