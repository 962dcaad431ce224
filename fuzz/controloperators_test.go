package fuzz_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// staff holds the operators that each sequence of calls begins with. The last one is an admin.
var staff = []*api.Operator{
	{Name: "mia", Grants: []*api.Grant{{Role: "auditor"}, {Role: "maintainer", Zones: []string{"pci"}}}},
	{Name: "max", Grants: []*api.Grant{{Role: "maintainer", Zones: []string{"default"}}, {Role: "viewer", Zones: []string{"pci"}}}},
	{Name: "dana", Grants: []*api.Grant{{Role: "deployer", Zones: []string{"pci"}}}},
	{Name: "ada", Grants: []*api.Grant{{Role: "admin"}}},
}

func staffActor(n int) *api.Actor {
	return &api.Actor{Kind: "operator", Name: staff[n].Name, Id: commandID(3000 + n), KeyId: "key", KeyHash: commandHash(3000 + n)}
}

func staffRecords() (records []store.Record) {
	for n, o := range staff {
		a := staffActor(n)
		records = append(records, &api.Operator{Id: a.Id, Name: o.Name, Grants: o.Grants, Keys: []*api.OperatorKey{{Id: a.KeyId, Hash: a.KeyHash, ExpiresNs: 1 << 62}}})
	}
	return records
}

func (c *controlled) grants() (grants []*api.Grant) {
	for range c.in.pick(3) {
		g := &api.Grant{Role: []string{"viewer", "deployer", "maintainer", "auditor", "admin", "root", "observer", "drainer"}[c.in.pick(8)]}
		if zone := c.zone(); zone != "" && !strings.HasPrefix(g.Role, "a") {
			g.Zones = []string{zone}
		}
		grants = append(grants, g)
	}
	return grants
}

func inviteOperator(c *controlled) proto.Message {
	return &api.InviteOperatorRequest{Name: []string{c.name(), "mia"}[c.in.pick(2)], Grants: c.grants(), StaticNs: []int64{0, 0, 1e15, -1}[c.in.pick(4)]}
}

func updateOperator(c *controlled) proto.Message {
	r := &api.UpdateOperatorRequest{Reference: c.ref(api.Kind_KIND_OPERATOR)}
	switch c.in.pick(5) {
	case 4:
		if c.in.pick(2) == 0 {
			r.AddSubjects, r.RemoveSubjects = c.subjects(), c.subjects()
		} else {
			r.AddOidcBindings, r.RemoveOidcBindings = c.bindings(), c.bindings()
		}
	case 0:
		r.Grants = c.grants()
	case 1:
		r.Add = c.grants()
	case 2:
		r.Remove = c.grants()
	default:
		r.RemoveKeys = []string{[]string{"key", c.ref(api.Kind_KIND_TOKEN)}[c.in.pick(2)]}
	}
	return r
}

func (c *controlled) subjects() []string {
	return [][]string{nil, {"CN=a"}, {"/O=b/CN=A", "CN=a"}, {"a"}}[c.in.pick(4)]
}

func (c *controlled) bindings() []string {
	return [][]string{nil, nil, {"corp:groups=a"}, {"Corp: sub=1, groups=a", "corp:groups=a"}, {"corp:ref=main"}, {"other:a=b"}}[c.in.pick(6)]
}

func addIssuer(c *controlled) proto.Message {
	url := []string{"https://a.example", "https://a.example", "https://b.example", "a"}[c.in.pick(4)]
	return &api.AddIssuerRequest{Issuer: &api.OIDCIssuer{Name: "corp", Url: url, KeyTtlNs: []int64{0, 1e12, -1}[c.in.pick(3)]}}
}

func createOperator(c *controlled) proto.Message {
	return &api.CreateOperatorRequest{Name: c.name(), Grants: c.grants(), Subjects: c.subjects()}
}

func exportKey(c *controlled) proto.Message {
	return &api.ExportKeyRequest{Hash: [][]byte{commandHash(5000 + c.n), commandHash(5000 + c.n), commandHash(3000), nil}[c.in.pick(4)], TtlNs: []int64{0, 1e12, 1 << 62, -1}[c.in.pick(4)]}
}

func renewKey(c *controlled) proto.Message {
	return &api.RenewKeyRequest{NextHash: [][]byte{nil, commandHash(4000 + c.n), commandHash(3000), {1}}[c.in.pick(4)]}
}

// aboutOperators reports whether the call can take from its caller the right to repeat it.
func (k *call) aboutOperators() bool {
	return k.actor.Kind == "operator" && strings.HasSuffix(k.method, "Operator")
}

// borders creates, in addition to the prologue, objects that belong to one zone and to both.
func borders() (calls []*call) {
	for i, zones := range [][]string{{"default"}, {"pci"}, {"default", "pci"}} {
		name := "def"[i : i+1]
		calls = append(calls,
			&call{method: "CreateSecret", req: &api.CreateSecretRequest{Name: name, Data: []byte(hidden), Zones: zones}},
			&call{method: "CreateConfig", req: &api.CreateSecretRequest{Name: name, Data: []byte("text"), Zones: zones}},
			&call{method: "CreateNetwork", req: &api.CreateNetworkRequest{Name: name, Zones: zones}},
			&call{method: "CreateToken", req: &api.CreateTokenRequest{Role: api.Role_ROLE_WORKER, Zone: zones[0]}},
			&call{method: "CreateVolume", req: &api.CreateVolumeRequest{Name: "v" + name, Node: map[string]string{"default": "w0", "pci": "w1"}[zones[0]]}},
			&call{method: "CreateService", req: &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: name, Replicas: 1,
				Ports: []*api.PortConfig{storetest.Port(80, 0, zones[1:]...)},
				Task:  &api.TaskSpec{Image: "host", Zone: zones[0], Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}, Configs: []*api.SecretReference{{SecretName: name}}}}}})
	}
	return calls
}

// Whatever calls a limited operator makes, in whatever state, no record of another zone changes:
// controlled.do holds each call of an operator to storetest.Trespass. Here, most calls are theirs.
func TestNoCallChangesAnotherZone(t *testing.T) {
	outcomes, runs := map[string]int{}, 0
	rapid.Check(t, func(rt *rapid.T) {
		// The bytes that rapid draws are mostly small, and would choose the same few calls.
		data := make([]byte, 1500)
		rand.NewChaCha8([32]byte(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(rt, "seed"))).Read(data)
		s := newLeader(t)
		defer s.Close(t.Context())
		c := newControlled(rapidTB{t, rt}, s, data, outcomes, append(prologue(), borders()...))
		for c.n = 0; c.n < 50; c.n++ {
			if c.in.pick(6) == 0 {
				c.step()
			} else {
				// step repeats the last call of the list, and expects that nothing has happened
				// since.
				c.calls = append(c.calls, c.limitedCall())
				c.do(c.calls[len(c.calls)-1])
			}
		}
		runs++
	})
	if t.Failed() || runs < 100 { // Fewer runs may miss a method by chance.
		return
	}
	for _, method := range inZones[:reached] {
		changed, denied := outcomes["limited "+method+" changed"], outcomes["limited "+method+" denied"]
		if t.Logf("%s made %d changes, and was denied %d times", method, changed, denied); changed == 0 || denied == 0 {
			t.Errorf("want both a change and a denial of %s", method)
		}
	}
}

// inZones lists the calls with which a limited operator can change something. The first ones
// succeed often enough that every run of the test must reach them.
var inZones = strings.Fields(`CreateService UpdateService ScaleService RemoveService RotateSecret RotateConfig CreateSecret CreateNetwork
	RemoveNetwork CreateVolume UpdateNode RemoveNode CreateToken
	RemoveSecret RemoveConfig RemoveVolume RollBackService AcceptEmptyVolumes RebalanceService ` +
	`LogIn RevokeToken ApproveNode UpdateSecret UpdateConfig RemoveTask`)

const reached = 13

// limitedCall draws a call of an operator who began as no admin.
func (c *controlled) limitedCall() *call {
	name := inZones[c.in.pick(len(inZones))]
	req := methods[slices.IndexFunc(methods, func(m method) bool { return m.name == name })].request(c)
	if c.in.pick(2) == 0 { // Remove the most common reason for a failure.
		switch r := req.(type) {
		case *api.CreateServiceRequest:
			r.Spec.Name = fmt.Sprint("s", c.n)
		case *api.UpdateNodeRequest:
			r.Reference, r.Role, r.LabelsAdd = fmt.Sprint("w", c.in.pick(2)), 0, map[string]string{"n": fmt.Sprint(c.n)}
		case *api.UpdateServiceRequest:
			if s := pickOf(c.in, c.store.View().Services()); s != nil {
				r.Reference, r.Version, r.Spec = s.Id, s.Meta.Version, api.Clone(s.Spec)
				r.Spec.Task.Zone = cmp.Or([]string{"", c.zone()}[c.in.pick(2)], r.Spec.Task.Zone)
				r.Spec.Task.Force++
			}
		case *api.CreateTokenRequest:
			r.Role = api.Role_ROLE_WORKER
		}
	}
	return &call{method: name, req: req, id: fmt.Sprint("q", c.n), actor: staffActor(c.in.pick(len(staff) - 1))}
}

// rapidTB is a test that reports its failures to rapid.
type rapidTB struct {
	testing.TB
	rapid *rapid.T
}

func (t rapidTB) Fatal(args ...any)                 { t.rapid.Fatal(args...) }
func (t rapidTB) Fatalf(format string, args ...any) { t.rapid.Fatalf(format, args...) }
