package state_test

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
	"warden/taskspec"
)

// estate is a world in which the zone default is alice's and the zone pci belongs to others. Its
// records lie on every border between the two.
type estate struct {
	*world
	alice *invitee
}

func newEstate(t tb) estate {
	w := newWorld(t)
	file := func(name string, zones ...string) *api.SecretReference {
		s := storetest.Secret(name, zones...)
		if host, ok := strings.CutPrefix(name, "registry-"); ok {
			s.Name, s.Login = taskspec.LoginName(host), &api.RegistryLogin{Registry: host, User: "ci"}
		}
		w.ok(store.Put(s, 0), store.Put(storetest.SecretVersion(s, 1), 0))
		return follows(s)
	}
	own, mixed := file("own", "default"), file("mixed", "default")
	live := file("live", "default")
	live.OnChange = api.OnChange_ON_CHANGE_NONE
	file("shared", "default", "pci")
	file("spare", "default")
	file("spare-pci", "pci")
	file("spare-open")
	file("registry-open.test")
	w.ok(store.Put(storetest.Network("own", "default"), 0), store.Put(storetest.Network("shared", "default", "pci"), 0), store.Put(storetest.Network("pci", "pci"), 0))

	edge := storetest.Attach(storetest.Service("edge", "default"))
	edge.Spec.Ports = []*api.PortConfig{storetest.Port(80, 80, "pci")}
	for _, s := range []*api.Service{edge, storetest.Service("own", "default", own), storetest.Service("legacy", "default", mixed, follows(w.open)),
		storetest.Service("moved", "pci"), storetest.Service("cleaned", "default", live, follows(w.open))} {
		w.ok(store.Put(s, 0))
		w.ok(storetest.Advance(w.s.View().Service(s.Id), api.UpdateState_UPDATE_COMPLETED))
	}
	e := estate{world: w}
	// A task of the service cleaned still has the secret that names no zone.
	old := storetest.Task(e.service("cleaned"), 1)
	old.Spec = api.Resolve(old.Spec, func(string) uint64 { return 1 })
	w.ok(store.Put(old, 0))
	w.ok(put(e.service("cleaned"), func(s *api.Service) { s.Spec.Task.Secrets = s.Spec.Task.Secrets[:1] }),
		put(e.service("moved"), func(s *api.Service) { s.Spec.Task.Zone = "default" }))
	w.ok(put(e.service("own"), func(s *api.Service) { s.Spec.Task.Force++ }))
	w.ok(storetest.Advance(e.service("own"), api.UpdateState_UPDATE_COMPLETED))

	for name, token := range map[string]*api.Token{"former": w.workers, "leaving": w.workers, "came": w.pciToken} {
		w.ok(storetest.Join(storetest.Node(name, token))...)
	}
	for _, name := range []string{"w1", "p1", "came"} {
		w.ok(store.Put(e.newVolume(name, "data"), 0))
	}
	w.ok(put(e.node("former"), func(n *api.Node) { n.DesiredRole, n.Address = api.Role_ROLE_MANAGER, "127.0.0.2:2377" }))
	w.ok(put(e.node("former"), func(n *api.Node) { n.DesiredRole = api.Role_ROLE_WORKER }),
		put(e.node("leaving"), func(n *api.Node) { n.NextZone = "pci" }), put(e.node("came"), func(n *api.Node) { n.NextZone = "default" }))
	w.ok(put(e.node("came"), func(n *api.Node) { n.Zone, n.LeafZone = "default", "default" }))
	w.ok(store.Put(storetest.Token(api.Role_ROLE_MANAGER), 0))

	e.alice = e.login("alice", grantOf("maintainer", "default"), grantOf("viewer", "pci"))
	return e
}

func (e estate) login(name string, grants ...*api.Grant) *invitee {
	p := newInvitee(e.world, name, grants...)
	if r := p.accept(p.invitation(0), storetest.Hash()); r.Code != "" {
		e.t.Fatal(r)
	}
	return p
}

func (e estate) service(name string) *api.Service { return e.s.View().ServiceByName(name) }
func (e estate) secret(name string) *api.Secret   { return e.s.View().SecretByName(name) }

func (e estate) node(name string) *api.Node {
	id, _ := e.s.View().Resolve(api.Kind_KIND_NODE, name)
	return e.s.View().Node(id)
}

func (e estate) newVolume(node, name string) *api.Volume {
	id := e.node(node).Id
	return &api.Volume{Id: store.VolumeID(id, name), NodeId: id, Name: name}
}

func nextVersion(s *api.Secret) ops {
	return ops{put(s, func(s *api.Secret) { s.CurrentVersion++ }), store.Put(storetest.SecretVersion(s, s.CurrentVersion+1), 0)}
}

func evictionOf(n *api.Node) ops {
	return ops{store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone}, 0), remove(n)}
}

func rollBackOf(s *api.Service) *api.Operation {
	return &api.Operation{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: s.Id, Expect: s.Meta.Version}}}
}

func rebalanceOf(s *api.Service) *api.Operation {
	return &api.Operation{Of: &api.Operation_Rebalance{Rebalance: &api.Rebalance{ServiceId: s.Id, Expect: s.Meta.Version}}}
}

func (p *invitee) actor() *api.Actor {
	return &api.Actor{Kind: "operator", Name: "someone", Id: p.id, KeyId: p.keyID, KeyHash: p.hash, Person: p.key().GetOidc().Person()}
}

func (p *invitee) key() *api.OperatorKey { return p.record().Key(p.keyID) }

// commit applies the operations in the operator's name.
func (p *invitee) commit(operations ...*api.Operation) *api.Result {
	c := storetest.Command(operations...)
	c.Actor = p.actor()
	return p.w.command(c)
}

// fork returns an estate with the same state that changes on its own.
func (e estate) fork(t tb) estate {
	w, alice := *e.world, *e.alice
	var err error
	if w.s, err = state.Read(bytes.NewReader(e.snapshot())); err != nil {
		t.Fatal(err)
	}
	w.t, alice.w = t, &w
	return estate{&w, &alice}
}

// way is a command of alice, and a part of the text of its denial. An empty text means that the
// command is applied.
type way struct {
	ops  ops
	text string
}

func (e estate) ways() map[string]way {
	v := e.s.View()
	service := func(name string, change func(*api.ServiceSpec)) ops {
		return ops{put(e.service(name), func(s *api.Service) { change(s.Spec) })}
	}
	force := func(s *api.ServiceSpec) { s.Task.Force++ }
	node := func(name string, change func(*api.Node)) ops { return ops{put(e.node(name), change)} }
	drain := func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_DRAIN }
	secret := func(zones ...string) ops {
		s := storetest.Secret("new", zones...)
		return ops{store.Put(s, 0), store.Put(storetest.SecretVersion(s, 1), 0)}
	}
	token := func(role api.Role, zone string) ops {
		t := storetest.Token(role)
		if t.Zone = zone; role == api.Role_ROLE_UNSPECIFIED {
			t.OperatorId, t.UsesMax = e.alice.id, 1
		}
		return ops{store.Put(t, 0)}
	}
	revoke := func(t *api.Token) ops { return ops{put(v.Token(t.Id), func(t *api.Token) { t.RevokedNs = 1 })} }
	mark := func(node string) ops {
		return ops{put(v.Volume(e.node(node).Id, "data"), func(v *api.Volume) { v.Removing = true })}
	}
	subnet := func(prefix string) ops {
		n := storetest.Network("new", "default")
		n.Subnet = prefix
		return ops{store.Put(n, 0)}
	}
	forged := evictionOf(e.node("w1"))
	forged[0].GetPut().GetObject().GetTombstone().KeyHashes = [][]byte{e.pci.KeyHash}
	const drainer = "--grant-add drainer:pci --for 1h`"
	const deployer, maintainer, admin = "--grant-add deployer:pci --for 1h`", "--grant-add maintainer:pci --for 1h`", "the grant admin is missing"
	const worker = api.Role_ROLE_WORKER
	return map[string]way{
		"a service":                    {ops{store.Put(storetest.Service("new", "default", follows(e.secret("shared"))), 0)}, ""},
		"an update":                    {service("own", force), ""},
		"a rollback":                   {ops{rollBackOf(e.service("own"))}, ""},
		"a rebalancing":                {ops{rebalanceOf(e.service("own"))}, ""},
		"a shared network joined":      {ops{store.Put(storetest.Attach(storetest.Service("new", "default"), v.NetworkByName("shared")), 0)}, ""},
		"a zoneless secret dropped":    {service("legacy", func(s *api.ServiceSpec) { s.Task.Secrets = nil }), ""},
		"a legacy service removed":     {ops{remove(e.service("legacy"))}, ""},
		"an update of a moved one":     {service("moved", force), ""},
		"a service in pci":             {ops{store.Put(storetest.Service("new", "pci"), 0)}, deployer},
		"a service moved out":          {service("moved", func(s *api.ServiceSpec) { s.Task.Zone = "pci" }), deployer},
		"a service taken over":         {service("vault", func(s *api.ServiceSpec) { s.Task.Zone, s.Task.Secrets = "default", nil }), deployer},
		"a service of pci removed":     {ops{remove(e.service("vault"))}, deployer},
		"a rebalancing in pci":         {ops{rebalanceOf(e.service("vault"))}, deployer},
		"a rollback into pci":          {ops{rollBackOf(e.service("moved"))}, deployer},
		"a rollback to a secret":       {ops{rollBackOf(e.service("cleaned"))}, "secret open, which names no zone"},
		"a port in pci":                {service("edge", func(s *api.ServiceSpec) { s.Replicas++ }), deployer},
		"a port in pci closed":         {service("edge", func(s *api.ServiceSpec) { s.Ports = nil }), deployer},
		"a zoneless secret added":      {service("own", func(s *api.ServiceSpec) { s.Task.Secrets[0] = follows(e.open) }), "secret create --zone default"},
		"a zoneless secret kept":       {service("legacy", force), "secret open, which names no zone"},
		"a zoneless login":             {service("own", func(s *api.ServiceSpec) { s.Task.Image = "open.test/private" }), "registry login --zone default"},
		"a secret":                     {secret("default"), ""},
		"a rotation":                   {nextVersion(e.secret("own")), ""},
		"a secret removed":             {ops{remove(e.secret("spare"))}, ""},
		"a zoneless secret":            {secret(), admin},
		"a secret for both":            {secret("default", "pci"), deployer},
		"a secret drawn in":            {ops{put(e.secret("spare-pci"), func(s *api.Secret) { s.Zones = []string{"default"} })}, deployer},
		"a secret let out":             {ops{put(e.secret("spare"), func(s *api.Secret) { s.Zones = nil })}, admin},
		"a shared secret rotated":      {nextVersion(e.secret("shared")), deployer},
		"a shared secret removed":      {ops{remove(e.secret("shared"))}, "belongs to several zones"},
		"a zoneless secret removed":    {ops{remove(e.secret("spare-open"))}, admin},
		"a zoneless version removed":   {ops{remove(v.SecretVersion(e.open.Id, 1))}, admin},
		"a version sealed again":       {ops{put(v.SecretVersion(e.secret("own").Id, 1), func(s *api.SecretVersion) { s.WrappedKey = []byte("x") })}, admin},
		"a rotation beside a secret":   {nextVersion(e.secret("mixed")), "service legacy would get the new version"},
		"a rotation into an old task":  {nextVersion(e.secret("live")), "task cleaned.1"},
		"a network":                    {ops{store.Put(storetest.Network("new", "default"), 0)}, ""},
		"a subnet in the pools":        {subnet("10.200.0.0/24"), ""},
		"a subnet routed by a manager": {subnet("172.20.0.0/16"), "which has a manager"},
		"a network removed":            {ops{remove(v.NetworkByName("own"))}, ""},
		"a network for both":           {ops{store.Put(storetest.Network("new", "default", "pci"), 0)}, deployer},
		"a network drawn in":           {ops{put(v.NetworkByName("pci"), func(n *api.Network) { n.Zones = []string{"default"} })}, deployer},
		"a shared network removed":     {ops{remove(v.NetworkByName("shared"))}, deployer},
		"a volume":                     {ops{store.Put(e.newVolume("w1", "new"), 0)}, ""},
		"a volume removed":             {mark("w1"), ""},
		"a volume in pci":              {ops{store.Put(e.newVolume("p1", "new"), 0)}, deployer},
		"a volume of pci removed":      {mark("p1"), deployer},
		"a volume that came along":     {mark("came"), "data of another zone"},
		"a token":                      {token(worker, ""), ""},
		"a token revoked":              {revoke(e.workers), ""},
		"a token for pci":              {token(worker, "pci"), maintainer},
		"a token of pci revoked":       {revoke(e.pciToken), maintainer},
		"a token for managers":         {token(api.Role_ROLE_MANAGER, "default"), admin},
		"an invitation":                {token(api.Role_ROLE_UNSPECIFIED, ""), admin},
		"a worker drained":             {node("w1", drain), ""},
		"a worker removed":             {evictionOf(e.node("w1")), ""},
		"a worker of pci":              {node("p1", drain), drainer},
		"a worker of pci removed":      {evictionOf(e.node("p1")), drainer},
		"a tombstone alone":            {evictionOf(e.node("p1"))[:1], drainer},
		"a tombstone for other keys":   {forged, "does not match"},
		"a worker drawn in":            {node("p1", func(n *api.Node) { n.NextZone = "default" }), maintainer},
		"a worker moved out":           {node("w1", func(n *api.Node) { n.NextZone = "pci" }), maintainer},
		"a move cancelled":             {node("leaving", func(n *api.Node) { n.NextZone = "" }), maintainer},
		"a promotion":                  {node("w1", func(n *api.Node) { n.DesiredRole = api.Role_ROLE_MANAGER }), admin},
		"a manager":                    {node(e.manager, func(n *api.Node) { n.Labels = map[string]string{"a": "b"} }), admin},
		"a former manager removed":     {evictionOf(e.node("former")), admin},
		"a node with foreign volumes":  {evictionOf(e.node("came")), "volumes of another zone"},
		"an added address":             {node("w1", func(n *api.Node) { n.AddedIps = []string{"192.0.2.7"} }), admin},
		"a next key":                   {node("w1", func(n *api.Node) { n.NextKeyHash = storetest.Hash() }), admin},
		"a join":                       {storetest.Join(storetest.Node("new", e.workers)), admin},
		"a task":                       {ops{store.Put(storetest.Task(e.web, 9), 0)}, admin},
		"a report":                     {ops{storetest.Report(e.running, api.TaskState_TASK_FAILED)}, admin},
		"a description":                {ops{storetest.Connect(e.pci, storetest.Hash())}, admin},
		"an update ended":              {ops{storetest.Advance(e.service("vault"), api.UpdateState_UPDATE_PAUSED)}, admin},
		"the own zone":                 {ops{put(v.Zone("default"), func(z *api.Zone) { z.HostNetworkForbidden = true })}, admin},
		"the cluster":                  {ops{put(v.Cluster(), func(c *api.Cluster) { c.TunnelEpoch++ })}, admin},
		"the own grants":               {ops{put(e.alice.record(), func(o *api.Operator) { o.Grants = []*api.Grant{grantOf("admin")} })}, admin},
		"a second operation":           {append(service("own", force), remove(e.service("vault"))), deployer},
	}
}

// Each way around a zone is closed, and its refusal says what is missing. The view gives the same
// answer as the apply.
func TestWaysAroundAZone(t *testing.T) {
	base := newEstate(t)
	for name, way := range base.ways() {
		e := base.fork(t)
		before := e.s.View()
		asked, r := before.Authorise(e.alice.actor(), way.ops), e.alice.commit(way.ops...)
		if (r.Code == "") != (way.text == "") || !strings.Contains(r.Text+r.Hint, way.text) {
			t.Errorf("%s = %q, %q [%s], want %q", name, r.Text, r.Hint, r.Code, way.text)
		}
		if string(warden.CodeOf(asked)) != r.Code {
			t.Errorf("%s: Authorise = %v, but the apply gives %q", name, asked, r.Text)
		}
		if err := storetest.Trespass(before, e.s.View(), e.alice.id); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// An admin may do all of that, and an operator who was removed or lost the key may do none of it.
func TestAccessEndsWithTheRecord(t *testing.T) {
	base := newEstate(t)
	base.ok(put(base.alice.record(), func(o *api.Operator) { o.Grants = []*api.Grant{grantOf("admin")} }))
	for name, way := range base.ways() {
		if err := base.s.View().Authorise(base.alice.actor(), way.ops); err != nil {
			t.Errorf("%s by an admin = %v, want it allowed", name, err)
		}
	}
	for text, end := range map[string]func(e estate){
		"was removed":             func(e estate) { e.ok(remove(e.alice.record())) },
		"key of operator alice w": func(e estate) { e.ok(put(e.alice.record(), func(o *api.Operator) { o.Keys = nil })) },
		"has expired":             func(e estate) { e.now += int64(warden.OperatorKeyTTL) },
		"deployer:default":        func(e estate) { e.ok(put(e.alice.record(), func(o *api.Operator) { o.Grants = nil })) },
	} {
		e := base.fork(t)
		planned := e.ways()["an update"].ops
		end(e)
		wantOutcome(t, "an update that was planned earlier", e.alice.commit(planned...), warden.CodeDenied, text)
	}
}

// Older managers apply a command of any actor, so all managers must until all are upgraded.
func TestAccessWaitsForItsVersion(t *testing.T) {
	w := newWorldOf(t, warden.OperatorsVersion-1)
	wantOutcome(t, "a command of an unknown operator", (&invitee{w: w, id: w0}).commit(store.Put(storetest.Zone("new"), 0)), "", "")
}

// An automatic rollback acts as the system, so its target must be one that the operator could
// write.
func TestNoAutomaticRollbackOutOfTheZone(t *testing.T) {
	e := newEstate(t)
	for name, kept := range map[string]bool{"own": true, "moved": false, "cleaned": false} {
		if e.service(name).Previous == nil {
			t.Fatalf("service %s has no previous spec", name)
		}
		wantOutcome(t, "an update", e.alice.commit(put(e.service(name), func(s *api.Service) {
			s.Spec.Update = &api.UpdatePolicy{FailureAction: api.FailureAction_FAILURE_ACTION_ROLLBACK}
		})), "", "")
		if r := e.apply(rollBackOf(e.service(name))); (r.Code == "") != kept {
			t.Errorf("the rollback of %s = %q, want it to succeed: %v", name, r.Text, kept)
		}
	}
}

func TestExecIsCheckedLikeAnUpdate(t *testing.T) {
	e := newEstate(t)
	v := e.s.View()
	stopping := storetest.Task(e.service("own"), 1)
	stopping.Spec.Secrets[0].SecretId = w0
	for _, c := range []struct {
		task *api.Task
		text string
	}{
		{storetest.Task(e.service("own"), 1), ""},
		{e.vaultTask, "deployer:pci"},
		{e.running, "names no zone"},
		{v.TasksByService(e.service("cleaned").Id)[0], "names no zone"},
		{storetest.Task(e.service("edge"), 1), "publishes a port"},
		{stopping, "removed secret"},
	} {
		err := v.AuthoriseExec(e.alice.actor(), c.task)
		if (err == nil) != (c.text == "") || err != nil && (warden.CodeOf(err) != warden.CodeDenied || !strings.Contains(err.Error(), c.text)) {
			t.Errorf("AuthoriseExec(%s) = %v, want %q", c.task.Name(), err, c.text)
		}
	}
}

func TestTokensDoNotOutliveTheRightToMintThem(t *testing.T) {
	for _, c := range []struct {
		change func(*api.Operator) // nil removes the operator
		left   string
	}{
		{func(*api.Operator) {}, "default invitation manager pci"},
		{func(o *api.Operator) { o.Grants = []*api.Grant{grantOf("maintainer", "default", "pci")} }, "default pci"},
		{func(o *api.Operator) {
			o.Grants = []*api.Grant{grantOf("deployer", "default"), grantOf("maintainer", "pci")}
		}, "pci"},
		{func(o *api.Operator) { o.Keys = nil }, ""},
		{nil, ""},
	} {
		e := newEstate(t)
		boss, others := e.login("boss", grantOf("admin")), len(e.s.View().OutstandingTokens(e.now))
		minted := map[string]*api.Token{"default": storetest.Token(api.Role_ROLE_WORKER), "pci": storetest.Token(api.Role_ROLE_WORKER),
			"manager": storetest.Token(api.Role_ROLE_MANAGER), "invitation": storetest.Token(api.Role_ROLE_UNSPECIFIED)}
		minted["pci"].Zone, minted["invitation"].OperatorId, minted["invitation"].UsesMax = "pci", e.alice.id, 1
		for _, token := range minted {
			token.MinterId = e.alice.id // The store does not believe this.
			wantOutcome(t, "minting", boss.commit(store.Put(token, 0)), "", "")
		}
		if c.change == nil {
			e.ok(remove(boss.record()))
		} else {
			e.ok(put(boss.record(), c.change))
		}
		maps.DeleteFunc(minted, func(_ string, token *api.Token) bool { return e.s.View().Token(token.Id).RevokedNs != 0 })
		if left := strings.Join(slices.Sorted(maps.Keys(minted)), " "); left != c.left || len(e.s.View().OutstandingTokens(e.now)) != others+len(minted) {
			t.Errorf("the tokens %q are left, want %q and those of others", left, c.left)
		}
	}
}

// A withdrawn join returns its use to the token, so a token that is used up must be revoked too.
func TestWithdrawalRevivesNoTokenOfARemovedOperator(t *testing.T) {
	e := newEstate(t)
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.UsesMax = 1
	wantOutcome(t, "minting", e.alice.commit(store.Put(token, 0)), "", "")
	parked := storetest.Node("parked", token)
	parked.Description = nil
	e.ok(storetest.Join(parked)...)
	e.ok(remove(e.alice.record()))
	e.ok(withdraw(parked.Id))
	wantOutcome(t, "a later join", e.apply(storetest.Join(storetest.Node("later", token))...), warden.CodeRevoked, "")
}

func TestTokenApprovesOnlyWhatItsMinterCould(t *testing.T) {
	e := newEstate(t)
	maintainers, admins := storetest.Token(api.Role_ROLE_WORKER), storetest.Token(api.Role_ROLE_WORKER)
	wantOutcome(t, "minting", e.alice.commit(store.Put(maintainers, 0)), "", "")
	wantOutcome(t, "minting", e.login("boss", grantOf("admin")).commit(store.Put(admins, 0)), "", "")
	for _, c := range []struct {
		token *api.Token
		node  string
		want  warden.Code
	}{
		{maintainers, "w1", ""},
		{maintainers, "former", warden.CodeDenied},
		{maintainers, "leaving", warden.CodeDenied},
		{admins, "former", ""},
		{e.workers, "leaving", ""},
	} {
		r := e.apply(storetest.UseToken(c.token.Id), put(e.node(c.node), func(n *api.Node) { n.ApprovedNs = 1 }))
		wantOutcome(t, "approving "+c.node, r, c.want, "")
	}
}

// drawCommand returns operations on any of the records in the estate, whoever owns them.
func (e estate) drawCommand(t *rapid.T) ops {
	v := e.s.View()
	zone := rapid.SampledFrom([]string{"default", "default", "pci"})
	zones := rapid.SampledFrom([][]string{{"default"}, {"default"}, {"pci"}, {"default", "pci"}, nil})
	name := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "name")
	file := drawn(t, v.Secrets())
	redo := func(s *api.Service) {
		switch rapid.IntRange(0, 4).Draw(t, "change") {
		case 0:
			s.Spec.Task.Zone = zone.Draw(t, "zone")
		case 1:
			s.Spec.Task.Secrets = []*api.SecretReference{follows(file)}
		case 2:
			storetest.Attach(s).Spec.Ports = []*api.PortConfig{storetest.Port(80, 0, zones.Draw(t, "zones")...)}
		case 3:
			s.Spec.Task.Secrets, s.Spec.Ports = nil, nil
		}
		s.Spec.Task.Force++
	}
	switch rapid.IntRange(0, 16).Draw(t, "kind") {
	case 0:
		s := storetest.Service(name, zone.Draw(t, "zone"))
		redo(s)
		return ops{store.Put(s, 0)}
	case 1, 2, 3:
		return ops{put(drawn(t, v.Services()), redo)}
	case 4:
		s := drawn(t, v.Services())
		return ops{drawn(t, ops{rollBackOf(s), rollBackOf(s), rebalanceOf(s), remove(s), storetest.Advance(s, api.UpdateState_UPDATE_COMPLETED)})}
	case 5:
		return nextVersion(file)
	case 6:
		s := storetest.Secret(name, zones.Draw(t, "zones")...)
		return ops{store.Put(s, 0), store.Put(storetest.SecretVersion(s, 1), 0)}
	case 7:
		return ops{drawn(t, ops{remove(file), remove(drawn(t, v.SecretVersions(file.Id))), put(file, func(s *api.Secret) { s.Zones = zones.Draw(t, "zones") })})}
	case 8:
		n, to := drawn(t, v.Networks()), zones.Draw(t, "zones")
		return ops{drawn(t, ops{store.Put(storetest.Network(name, to...), 0), remove(n), put(n, func(n *api.Network) { n.Zones = to })})}
	case 9:
		volume := drawn(t, v.Volumes())
		return ops{drawn(t, ops{store.Put(e.newVolume(drawn(t, v.Nodes()).Id, name), 0), remove(volume), put(volume, func(v *api.Volume) { v.Removing = true })})}
	case 10:
		token := storetest.Token(api.Role(rapid.IntRange(1, 2).Draw(t, "role")))
		// A login mints no token that outlasts it.
		token.Zone, token.ExpiresNs = zone.Draw(t, "zone"), e.now+int64(time.Minute)
		old := drawn(t, v.Tokens())
		return ops{drawn(t, ops{store.Put(token, 0), remove(old), put(old, func(t *api.Token) { t.RevokedNs++ })})}
	case 11, 12:
		return ops{put(drawn(t, v.Nodes()), drawn(t, []func(*api.Node){
			func(n *api.Node) { n.Labels = map[string]string{name: ""} },
			func(n *api.Node) { n.NextZone = zone.Draw(t, "zone") },
			func(n *api.Node) {
				n.DesiredRole, n.Availability = api.Role_ROLE_MANAGER, api.Availability_AVAILABILITY_DRAIN
			},
			func(n *api.Node) { n.AddedIps = []string{"192.0.2.7"} },
			func(n *api.Node) { n.Ip = "192.0.2.8" },
		}))}
	case 13:
		return evictionOf(drawn(t, v.Nodes()))
	case 14:
		o := drawn(t, v.Operators())
		return ops{drawn(t, ops{put(o, func(o *api.Operator) { o.OidcBindings = []string{"corp:groups=" + name, shopBinding} }),
			put(o, func(o *api.Operator) { o.Keys = nil }), e.setIssuers()})}
	}
	return nil
}

// drawCaller gives alice the grants, and makes her an invited operator, an operator with grants
// that end, or the login of a person or of a job. It returns when those grants or that login end,
// or 0.
func (e estate) drawCaller(t *rapid.T, grants []*api.Grant) (end int64) {
	kind := rapid.SampledFrom([]string{"invited", "ending", "person", "job"}).Draw(t, "caller")
	o := api.Clone(&api.Operator{Grants: grants})
	if kind == "ending" {
		end = e.now + int64(10*time.Minute)
		for _, g := range o.Grants[rapid.IntRange(0, len(grants)-1).Draw(t, "lasting"):] {
			g.EndsNs = cmp.Or(g.EndsNs, end)
		}
	}
	e.ok(e.alice.give(o.Grants...))
	if kind == "person" || kind == "job" {
		e.ok(put(e.alice.record(), func(o *api.Operator) { o.OidcBindings = []string{shopBinding} }))
		e.alice.browser = kind == "person"
		if r := e.alice.logIn(storetest.Hash()); r.Code != "" {
			t.Fatal(r)
		}
		end = e.alice.key().ExpiresNs
	}
	return end
}

// drawn returns one of the elements, or skips the draw if there is none.
func drawn[T any](t *rapid.T, all []T) T {
	if len(all) == 0 {
		t.Skip("nothing is left to choose from")
	}
	return all[rapid.IntRange(0, len(all)-1).Draw(t, "choice")]
}

// Whatever commands a limited operator commits, in whatever state, no record of another zone
// changes. The commands are drawn ones and the known ways, some with a mutated field. The
// operator is any kind of caller, and a login that has ended changes nothing at all.
func TestI13NoCommandChangesAnotherZone(t *testing.T) {
	base := newEstate(t)
	wantOutcome(t, "the login in zone pci", newBound(base.world, "bob", grantOf("maintainer", "pci")).logIn(storetest.Hash()), "", "")
	ways := base.ways()
	names := slices.Sorted(maps.Keys(ways))
	changed, runs := map[api.Kind]int{}, 0
	rapid.Check(t, func(t *rapid.T) {
		e := base.fork(t)
		grants := drawn(t, [][]*api.Grant{e.alice.record().Grants, e.alice.record().Grants, {grantOf("deployer", "default")},
			{grantOf("auditor"), grantOf("maintainer", "pci")}, {grantOf("deployer", "pci"), grantOf("maintainer", "default")},
			{grantOf("drainer", "default"), grantOf("observer", "default", "pci")},
			{grantOf("deployer", "default"), ending(grantOf("maintainer", "default", "pci"), e.now)}})
		end, last := e.drawCaller(t, grants), drawn(t, []int{40, 35, 20})
		most := drawn(t, []int64{quota.None, quota.None, 0, 8})
		e.ok(put(e.s.View().Cluster(), func(c *api.Cluster) { c.DefaultQuotas = map[string]int64{"services": most} }))
		defer func() { storetest.CheckQuotaUse(t, e.s.View()) }()
		if rapid.Bool().Draw(t, "on managers") {
			e.ok(e.deployOnManagers("default", true), e.managerBecomes(api.Availability_AVAILABILITY_ACTIVE))
		}
		var protected *api.Service // Nobody else changes the state if the zone protects a service.
		if rapid.IntRange(0, 3).Draw(t, "protects") == 3 {
			e.ok(e.protect("own"), e.own("pci", 30000, 30001, "c"))
			protected = e.service("own")
		}
		for i := range 40 {
			if i == last { // The next command comes exactly at the end.
				e.now = max(e.now, end-int64(time.Second))
			}
			operations := e.drawCommand(t)
			if operations == nil {
				operations = ways[drawn(t, names)].ops
			}
			c := api.Clone(storetest.Command(operations...))
			switch rapid.IntRange(0, 7).Draw(t, "how") {
			case 5: // Somebody else changes the state.
				grants := func(op *api.Operation) bool { return op.GetPut().GetObject().GetOperator() != nil }
				if protected == nil && !slices.ContainsFunc(operations, grants) {
					e.command(c)
				}
				continue
			case 6:
				c.Operations = append(c.Operations, e.drawCommand(t)...)
			case 7:
				mutate(t, c.Operations[0].ProtoReflect())
			}
			before, key := e.s.View(), e.alice.key()
			if r := e.alice.commit(c.Operations...); r.Code == "" && key.GetExpiresNs() <= e.now {
				t.Fatalf("the command %v is applied after the end of the key {%v}", c.Operations, key)
			}
			if err := storetest.Trespass(before, e.s.View(), e.alice.id); err != nil {
				t.Fatal(err)
			}
			rollsBack := slices.ContainsFunc(c.Operations, func(op *api.Operation) bool { return op.GetRollBack() != nil })
			for _, zone := range []string{"default", "pci"} {
				was, is := before.Quotas(zone)[quota.Services].Used, e.s.View().Quotas(zone)[quota.Services].Used
				if most != quota.None && is > max(was, most) && !rollsBack {
					t.Fatalf("zone %s has gone from %d to %d services, and its quota is %d", zone, was, is, most)
				}
			}
			if protected != nil && (e.service("own").GetSpec() != protected.Spec || e.secret("own") != before.SecretByName("own")) {
				t.Fatal("the protected service or its secret has changed")
			}
			for _, key := range e.lastKeys {
				changed[key.Kind]++
			}
		}
		runs++
	})
	if t.Failed() || runs < 100 { // Fewer runs may miss a kind by chance.
		return
	}
	for _, kind := range []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_SECRET, api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_NETWORK,
		api.Kind_KIND_VOLUME, api.Kind_KIND_TOKEN, api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE} {
		if changed[kind] == 0 {
			t.Errorf("the operator never changed a %s, so the law says nothing about them", store.Noun(kind))
		}
	}
	t.Log(changed)
}

func TestWithdrawalRevivesNoTokenAfterARotation(t *testing.T) {
	e := newEstate(t)
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.UsesMax = 1
	e.ok(store.Put(token, 0))
	parked := storetest.Node("parked", token)
	parked.Description = nil
	e.ok(storetest.Join(parked)...)
	v := e.s.View()
	e.ok(store.RevokeTokens(v, v.Time(), func(*api.Token) bool { return true })...)
	e.ok(withdraw(parked.Id))
	wantOutcome(t, "a later join", e.apply(storetest.Join(storetest.Node("later", token))...), warden.CodeRevoked, "")
}
