package state_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

// TestLaws applies random commands that use only a few names, so that the commands interact. Each
// command goes to three states, one of which is now and then restored from a snapshot. After each
// command the three states must be equal and the invariants must hold.
func TestLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := &generator{T: t, now: 1_700_000_000_000_000_000}
		a, b, c := state.New(), state.New(), state.New()
		for index := uint64(1); index <= uint64(rapid.IntRange(1, 150).Draw(t, "commands")); index++ {
			cmd := g.command(a.View(), index)
			data, err := proto.MarshalOptions{Deterministic: true}.Marshal(cmd)
			if err != nil {
				t.Fatal(err)
			}
			ra, ka := a.Apply(index, data)
			rb, kb := b.Apply(index, data)
			rc, kc := c.Apply(index, data)
			if !proto.Equal(ra, rb) || !proto.Equal(ra, rc) || !slices.Equal(ka, kb) || !slices.Equal(ka, kc) {
				t.Fatalf("%v gave %v, %v and %v", cmd, ra, rb, rc)
			}
			g.applied(ra)
			laws(t, a.View())
			if rapid.IntRange(0, 9).Draw(t, "restore") == 0 {
				c = restored(t, b)
			}
		}
		storetest.CheckQuotaUse(t, a.View())
		if x, y, z := snapshotOf(t, a), snapshotOf(t, b), snapshotOf(t, c); !bytes.Equal(x, y) || !bytes.Equal(x, z) {
			t.Fatal("the states differ")
		}
	})
}

func snapshotOf(t tb, s *state.State) []byte {
	var b bytes.Buffer
	if err := s.View().Write(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func restored(t tb, s *state.State) *state.State {
	r, err := state.Read(bytes.NewReader(snapshotOf(t, s)))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// laws checks the general invariants of the state, and the limits that follow from this generator's
// small set of values.
func laws(t *rapid.T, v *state.View) {
	storetest.CheckLaws(t, v)
	for _, n := range v.Nodes() {
		var cpus int64
		for _, task := range v.TasksByNode(n.Id) {
			if task.Holds() {
				cpus += task.Spec.Resources.ReserveNanoCpus
			}
		}
		if cpus > 4e9 { // no generated node ever has more than 4 CPUs
			t.Fatalf("node %s holds reservations of %d nano CPUs", n.Id, cpus)
		}
	}
	for _, s := range v.Secrets() {
		if v.SecretVersion(s.Id, s.CurrentVersion) == nil {
			t.Fatalf("secret %s has no current version", s.Id)
		}
	}
}

// generator draws commands that are mostly plausible, and logs their results.
type generator struct {
	*rapid.T
	now int64
}

func (g *generator) applied(r *api.Result) { g.Logf("%d: %s", r.Index, r.Code) }

func id(n int) string { return fmt.Sprintf("%025d", n) }

func hash(n int) []byte {
	h := sha256.Sum256(fmt.Append(nil, n))
	return h[:]
}

func (g *generator) pick(n int) int { return rapid.IntRange(0, n-1).Draw(g.T, "pick") }

func (g *generator) command(v *state.View, index uint64) *api.Command {
	g.now += int64(g.pick(3)-1) * 1e9
	c := &api.Command{Actor: &api.Actor{Kind: "system"}, RequestId: id(int(index) - g.pick(2)), TimeNs: g.now}
	if index%4 == 3 { // Quotas bind operators, and not the system.
		c.Actor = &api.Actor{Kind: "uid", Name: "0"}
	}
	if v.Cluster() == nil {
		for _, o := range storetest.Genesis(id(0), id(1)) {
			if n := o.GetPut().GetObject().GetNode(); n != nil {
				n.KeyHash = hash(0)
			}
			if z := o.GetPut().GetObject().GetZone(); z != nil {
				z.Id = id(0)
			}
			// a pool so small that it gets used up
			if c := o.GetPut().GetObject().GetCluster(); c != nil {
				c.AddressPools, c.AddressMaskLength = []string{"10.1.0.0/27"}, 29
			}
			c.Operations = append(c.Operations, o)
		}
		return c
	}
	if index == 2 {
		c.RequestId, c.Operations = "prepared", g.prepared()
		return c
	}
	for range 1 + g.pick(4)/2 {
		c.Operations = append(c.Operations, g.operation(v)...)
	}
	return c
}

// prepared returns operations that create records of every kind, so that random commands have
// records to act on.
func (g *generator) prepared() (ops []*api.Operation) {
	ops = append(ops, store.Put(&api.Zone{Id: id(1), Name: "pci", Quotas: map[string]int64{"tasks": 2, "stored": 9 << 10}}, 0))
	for n, zone := range []string{"default", "pci"} {
		token := storetest.Token(api.Role_ROLE_WORKER)
		token.Id, token.Zone, token.Key, token.RootHash, token.ExpiresNs = fmt.Sprintf("%012d", n), zone, hash(n), hash(n), g.now+3600e9
		node := storetest.Node("h", token)
		node.Id, node.KeyHash, node.JoinKeyHash = id(n+2), hash(100+n), hash(100+n)
		secret := &api.Secret{Id: id(n), Name: fmt.Sprint("s", n), CurrentVersion: 1, Zones: []string{zone}}
		service := storetest.Service(fmt.Sprint("svc", n), zone, storetest.Reference(secret))
		service.Id = id(n)
		service.Spec.Task.Resources.ReserveNanoCpus = 2e9
		storetest.Mount(service, "data", "own-{{.Service.Name}}")
		token.UsesMax = 3
		ops = append(ops, store.Put(token, 0))
		ops = append(ops, storetest.Join(node)...)
		ops = append(ops, storetest.Connect(node, hash(200+n)))
		ops = append(ops, store.Put(secret, 0), store.Put(storetest.SecretVersion(secret, 1), 0), store.Put(service, 0))
		net := &api.Network{Id: id(n), Name: fmt.Sprint("n", n), Zones: []string{"default", "pci"}[n:]}
		connected := storetest.Attach(storetest.Service(fmt.Sprint("svc", n+2), zone), net)
		connected.Id, connected.Spec.Ports = id(n+2), []*api.PortConfig{storetest.Port(80, 0)}
		ops = append(ops, store.Put(net, 0), store.Put(connected, 0))
		if n == 0 {
			begun := api.Clone(service)
			begun.UpdateStatus = &api.UpdateStatus{Index: 2} // the index of this command
			ops = append(ops, storetest.Advance(begun, completed))
		}
	}
	return ops
}

// place assigns the task to a node, usually a node in the task's zone.
func (g *generator) place(v *state.View, t *api.Task) []*api.Operation {
	nodes := v.Nodes()
	node := nodes[g.pick(len(nodes))]
	if g.pick(4) > 0 {
		for _, n := range nodes {
			if n.Zone == t.Spec.Zone && n.Availability == api.Availability_AVAILABILITY_ACTIVE {
				node = n
			}
		}
	}
	return []*api.Operation{store.Put(storetest.Placed(t, node.Id), t.Meta.Version)}
}

// change returns the operation that stores an altered copy of old, or a fresh record if old does
// not exist.
func change[T state.Record](g *generator, old T, exists bool, fresh func() T, alter func(T)) []*api.Operation {
	if !exists {
		return []*api.Operation{store.Put(fresh(), 0)}
	}
	next := api.Clone(old)
	alter(next)
	expect := old.GetMeta().GetVersion()
	if g.pick(10) == 0 {
		expect++
	}
	return []*api.Operation{store.Put(next, expect)}
}

func (g *generator) operation(v *state.View) []*api.Operation {
	zones := []string{"default", "pci", "dmz"}
	zone := zones[g.pick(3)]
	n := g.pick(5)
	switch g.pick(24) {
	case 0:
		if z := v.Zone(zone); z != nil {
			return []*api.Operation{store.Delete(z)}
		}
		return []*api.Operation{store.Put(&api.Zone{Id: id(slices.Index(zones, zone)), Name: zone, DeployOnManagers: n%2 == 0}, 0)}
	case 1:
		tid := fmt.Sprintf("%012d", n)
		tok := v.Token(tid)
		return change(g, tok, tok != nil, func() *api.Token {
			return &api.Token{Id: tid, Role: api.Role(1 + g.pick(2)), Zone: zone, ExpiresNs: g.now + 20e9, UsesMax: uint64(g.pick(3)), Key: hash(n), RootHash: hash(n)}
		}, func(t *api.Token) { t.RevokedNs = g.now })
	case 2, 3, 4:
		node := v.Node(id(n + 2))
		tid := fmt.Sprintf("%012d", g.pick(5))
		role, at := api.Role_ROLE_WORKER, "default"
		if t := v.Token(tid); t != nil {
			role, at = t.Role, t.Zone
		}
		ops := change(g, node, node != nil, func() *api.Node {
			return &api.Node{Id: id(n + 2), Hostname: "h", Role: role, DesiredRole: role, Zone: at, Availability: api.Availability_AVAILABILITY_ACTIVE,
				KeyHash: hash(g.pick(20)), JoinKeyHash: hash(g.pick(20)), TokenId: tid, Description: &api.NodeDescription{NanoCpus: 4e9}}
		}, func(n *api.Node) {
			switch g.pick(4) {
			case 0:
				n.Zone = zone
			case 1:
				n.DesiredRole = api.Role(1 + g.pick(2))
			case 2:
				n.NextKeyHash = hash(g.pick(20))
			case 3:
				n.KeyHash = n.NextKeyHash
			}
		})
		if node == nil {
			ops = append([]*api.Operation{storetest.UseToken(tid)}, ops...)
		}
		return ops
	case 5:
		node := v.Node(id(n + 1))
		if node == nil || g.pick(4) > 0 {
			return ops{clearNode(&api.ClearNode{NodeId: id(n + 1), Off: g.pick(3) > 0})}
		}
		return []*api.Operation{store.Put(&api.Tombstone{Id: node.Id, Role: node.Role, Zone: node.Zone}, 0), store.Delete(node)}
	case 6, 7:
		s := v.Secret(id(n))
		if s != nil && g.pick(6) == 0 {
			return []*api.Operation{store.Delete(s)}
		}
		fresh := &api.Secret{Id: id(n), Name: fmt.Sprint("s", n), CurrentVersion: 1}
		if g.pick(2) == 0 {
			fresh.Zones = []string{zone}
		}
		ops := change(g, s, s != nil, func() *api.Secret { return fresh }, func(s *api.Secret) { s.Zones = []string{zone} })
		if s == nil {
			ops = append(ops, store.Put(storetest.SecretVersion(fresh, 1), 0))
		}
		return ops
	case 8:
		s := v.Service(id(n))
		switch {
		case s != nil && g.pick(6) == 0:
			return []*api.Operation{store.Delete(s)}
		case s != nil && g.pick(2) == 0:
			return []*api.Operation{storetest.Advance(s, []api.UpdateState{completed, completed, completed, suspended, updating, 9}[g.pick(6)])}
		}
		return change(g, s, s != nil, func() *api.Service { return g.service(v, n, zone) }, func(s *api.Service) {
			if s.Spec.Task.Force++; g.pick(2) == 0 {
				s.Spec.Task.Zone = zone
			}
		})
	case 9, 10, 13, 14, 15, 16:
		task := v.Task(id(n))
		if task == nil {
			s := v.Service(id(g.pick(5)))
			if s == nil {
				return nil
			}
			fresh := storetest.Task(s, 1)
			fresh.Id = id(n)
			for _, r := range fresh.Spec.Secrets {
				if r.Version == 0 {
					r.Version = max(1, v.Secret(r.SecretId).CurrentVersion-uint64(g.pick(2)))
				}
			}
			return []*api.Operation{store.Put(fresh, 0)}
		}
		switch g.pick(8) {
		case 0:
			return []*api.Operation{store.Delete(task)}
		case 1:
			return change(g, task, true, nil, func(t *api.Task) { t.DesiredState = api.TaskState_TASK_SHUTDOWN })
		}
		return g.place(v, task)
	case 11:
		if task := v.Task(id(n)); task != nil {
			states := []api.TaskState{api.TaskState_TASK_RUNNING, api.TaskState_TASK_PREPARING, api.TaskState_TASK_FAILED, 77}
			return []*api.Operation{storetest.Report(task, states[g.pick(len(states))])}
		}
		return nil
	case 17, 18:
		secrets := v.Secrets()
		if len(secrets) == 0 {
			return nil
		}
		s := secrets[g.pick(len(secrets))]
		// removes a version, which is usually refused
		if versions := v.SecretVersions(s.Id); g.pick(2) == 0 {
			return []*api.Operation{store.Delete(versions[g.pick(len(versions))])}
		}
		next := api.Clone(s)
		next.CurrentVersion++
		return []*api.Operation{store.Put(next, s.Meta.Version), store.Put(storetest.SecretVersion(next, next.CurrentVersion), 0)}
	}
	if g.pick(3) > 0 {
		return g.networks(v, n, zone)
	}
	return []*api.Operation{{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: id(n + 1),
		Description: &api.NodeDescription{NanoCpus: int64(g.pick(5)-1) * 1e9}, Ip: "10.0.0.1"}}}}
}

// networks returns operations about networks, addresses and ports.
func (g *generator) networks(v *state.View, n int, zone string) []*api.Operation {
	switch g.pick(8) {
	case 6, 7:
		return g.volume(v, n)
	case 0, 1:
		net := v.Network(id(n))
		if net != nil && g.pick(2) == 0 {
			return []*api.Operation{store.Delete(net)}
		}
		zones := [][]string{{zone}, {"default", "pci"}}[g.pick(2)]
		return change(g, net, net != nil, func() *api.Network {
			return &api.Network{Id: id(n), Name: fmt.Sprint("n", n), Zones: zones, Subnet: []string{"", "", "10.1.0.16/29", "10.2.0.0/28", "10.1.0.0/24", "10.2.0.8/29"}[g.pick(6)]}
		}, func(n *api.Network) { n.Zones = zones })
	case 2:
		if node := v.Node(id(n + 1)); node != nil {
			return []*api.Operation{storetest.Connect(node, [][]byte{hash(200 + g.pick(8)), hash(200 + g.pick(8))}[:g.pick(3)]...)}
		}
	case 3:
		return change(g, v.Cluster(), true, nil, func(c *api.Cluster) {
			c.AddressPools = [][]string{{"10.1.0.0/27"}, {"10.1.0.0/27", "10.3.0.0/28"}, {"10.3.0.0/28"}, {"10.1.0.0/26"}}[g.pick(4)]
			c.AddressMaskLength = uint32(28 + g.pick(2))
		})
	default:
		if s := v.Service(id(n)); s != nil {
			return change(g, s, true, nil, func(s *api.Service) { g.endpoint(v, s) })
		}
	}
	return nil
}

// volume returns an operation that creates a volume or takes one step towards its removal.
func (g *generator) volume(v *state.View, n int) []*api.Operation {
	volumes := v.Volumes()
	if len(volumes) == 0 || g.pick(4) == 0 {
		return []*api.Operation{store.Put(&api.Volume{Id: state.VolumeID(id(n+1), "data"), NodeId: id(n + 1), Name: "data"}, 0)}
	}
	old := volumes[g.pick(len(volumes))]
	if g.pick(2) == 0 {
		return []*api.Operation{store.Delete(old)}
	}
	return change(g, old, true, nil, func(v *api.Volume) { v.Removing = g.pick(4) > 0 })
}

// endpoint randomly changes how the service is reached.
func (g *generator) endpoint(v *state.View, s *api.Service) {
	var in []*api.Network
	for _, n := range v.Networks() {
		if g.pick(2) == 0 {
			in = append(in, n)
		}
	}
	storetest.Attach(s, in...)
	s.Spec.Ports, s.Spec.EndpointMode = nil, api.EndpointMode(g.pick(3))
	for i := range g.pick(3) {
		p := storetest.Port(uint32(80+i), uint32(g.pick(3)*(80+g.pick(2))), []string{"pci"}[:g.pick(2)]...)
		p.Mode = api.PublishMode(1 + g.pick(4)/3)
		s.Spec.Ports = append(s.Spec.Ports, p)
	}
}

func (g *generator) service(v *state.View, n int, zone string) *api.Service {
	s := storetest.Service(fmt.Sprint("svc", g.pick(5)), zone)
	s.Id = id(n)
	s.Spec.Task.Resources.ReserveNanoCpus = int64(g.pick(4)) * 1e9
	if secret := v.Secret(id(g.pick(5))); secret != nil {
		r := storetest.Reference(secret)
		r.Version = uint64(g.pick(2)) // 1 pins the version, and 0 follows the current version
		s.Spec.Task.Secrets = []*api.SecretReference{r}
	}
	return s
}

// TestLawsAreReached checks that the generator produces the situations that the invariants are
// about. Otherwise TestLaws would pass without testing them.
func TestLawsAreReached(t *testing.T) {
	reached := map[string]int{}
	round := func(t *rapid.T) {
		g := &generator{T: t, now: 1_700_000_000_000_000_000}
		s := state.New()
		for index := uint64(1); index <= 90; index++ {
			data, err := proto.Marshal(g.command(s.View(), index))
			if err != nil {
				t.Fatal(err)
			}
			r, _ := s.Apply(index, data)
			reached["code "+r.Code]++
		}
		v := s.View()
		reached["nodes"] += len(v.Nodes()) - 1
		reached["tombstones"] += len(v.Tombstones())
		reached["exposures"] += len(v.Exposures())
		for _, s := range v.Secrets() {
			if s.CurrentVersion > 1 {
				reached["rotated"]++
			}
			if len(v.SecretVersions(s.Id)) < int(s.CurrentVersion) {
				reached["versions removed"]++
			}
		}
		for _, s := range v.Services() {
			if len(s.VirtualIps) > 1 {
				reached["second networks"]++
			}
			if s.Previous != nil {
				reached["updated"]++
			}
		}
		for _, volume := range v.Volumes() {
			if reached["volumes"]++; volume.Removing {
				reached["volumes that go"]++
			}
		}
		for _, t := range v.Tasks() {
			if t.NodeId != "" {
				reached["placed"]++
			}
			if t.Address != "" {
				reached["connected"]++
			}
		}
	}
	wanted := []string{"nodes", "tombstones", "exposures", "placed", "rotated", "versions removed", "updated", "connected", "second networks", "volumes", "volumes that go", "code " + string(warden.CodeTooLarge), "code ", "code " + string(warden.CodeConflict),
		"code " + string(warden.CodeWrongZone), "code " + string(warden.CodeInUse), "code " + string(warden.CodeNoFit)}
	// Some situations are so rare that one check misses them now and then.
	for i := 0; i < 5 && slices.ContainsFunc(wanted, func(want string) bool { return reached[want] == 0 }); i++ {
		rapid.Check(t, round)
	}
	for _, want := range wanted {
		if reached[want] == 0 {
			t.Errorf("never reached: %s (%v)", want, reached)
		}
	}
	t.Log(reached)
}
