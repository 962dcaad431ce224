package guard_test

import (
	"testing"

	"golang.org/x/crypto/ssh"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

func protecting(rules *api.CharterRules, names ...string) *api.CharterRules {
	rules = api.Clone(rules)
	rules.TaskPolicy = &api.TaskPolicy{}
	for _, name := range names {
		rules.TaskPolicy.ProtectedServices = append(rules.TaskPolicy.ProtectedServices, &api.ProtectedService{Name: name, HostNetwork: true})
	}
	return rules
}

func withVolume(spec *api.ServiceSpec, source string) *api.ServiceSpec {
	spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: source, Target: "/data"}}
	return spec
}

func addOrder(t *testing.T, spec *api.ServiceSpec) func(*guard.Draft) {
	return func(d *guard.Draft) { _, err := d.AddOrder(spec); wantCode(t, "AddOrder", err, "") }
}

// protectedZone returns a zone that forbids the host network. Its protected service "agent" has the
// config "conf" and the volumes "pos-SLOT". Its ordinary service "web" has the volume "site".
func protectedZone(t *testing.T) (z *guardtest.Zone, owner, deployer ssh.Signer) {
	z = guardtest.New(t, "pci")
	owner, deployer = z.Signer, guardtest.NewSigner(t)
	z.Sign(func(d *guard.Draft) { d.SetRules(protecting(z.Charter.Rules(), "agent")) })
	z.Value(&api.ValueLine{Config: true, Name: "conf"}, "one")
	spec := withVolume(z.Spec("agent", "ship"), "pos-{{.Task.Slot}}")
	spec.Task.Configs = []*api.SecretReference{{SecretName: "conf", Target: "/conf", Mode: 0o444}}
	z.Order(spec)
	z.Order(withVolume(z.Spec("web", "serve"), "site"))
	z.Rules(func(r *api.CharterRules) { r.Deployers, r.HostNetworkForbidden = guardtest.Signers(1, deployer), true })
	return z, owner, deployer
}

func TestOnlyAProtectedServiceMayUseItsAllowance(t *testing.T) {
	z, _, _ := protectedZone(t)
	wantCode(t, "CheckRunnable(agent)", z.Charter.CheckRunnable(z.Charter.Orders("agent")[0]), "")
	wantCode(t, "CheckRunnable(web)", z.Charter.CheckRunnable(z.Charter.Orders("web")[0]), warden.CodeWrongZone)
}

func TestOwnersSignForAProtectedService(t *testing.T) {
	z, owner, deployer := protectedZone(t)
	agent := z.Charter.Orders("agent")[0]
	// A reader of the chain that has no spec must reach the same verdicts.
	blind := guard.New("pci")
	wantCode(t, "Take", blind.Take(&api.CharterPart{Entries: z.Entries}), "")

	for name, change := range map[string]func(*guard.Draft){
		"a new order":         addOrder(t, z.Spec("agent", "other")),
		"another spelling":    addOrder(t, z.Spec("Agent", "other")),
		"its removal":         func(d *guard.Draft) { d.RemoveOrder(agent) },
		"a new config":        func(d *guard.Draft) { _, _ = d.AddValue(&api.ValueLine{Config: true, Name: "conf"}, []byte("two")) },
		"no config":           func(d *guard.Draft) { d.RemoveValue(z.Charter.Value(true, "conf", 1)) },
		"backups of a volume": func(d *guard.Draft) { d.AddVolume(&api.VolumeLine{Volume: "pos-1", Recipients: []string{"key"}}) },
	} {
		for _, c := range []*guard.Charter{z.Charter, blind} {
			wantCode(t, name+" by a deployer", c.Clone().Append(propose(t, z.Charter, change, deployer).Entry), warden.CodeUnauthentic)
			wantCode(t, name+" by an owner", c.Clone().Append(propose(t, z.Charter, change, owner).Entry), "")
		}
	}
	wantCode(t, "a deployer's own order", blind.Clone().Append(propose(t, z.Charter, addOrder(t, z.Spec("web", "new")), deployer).Entry), "")
	for name, names := range map[string][]string{"protecting web": {"agent", "web"}, "unprotecting agent": nil} {
		p := propose(t, z.Charter, func(d *guard.Draft) { d.SetRules(protecting(z.Charter.Rules(), names...)) }, owner)
		wantCode(t, name, z.Charter.Clone().Append(p.Entry), warden.CodeInUse)
	}
}

// These entries are validly signed, so nodes must refuse the tasks.
func TestNoTaskSharesAProtectedVolume(t *testing.T) {
	z, owner, deployer := protectedZone(t)
	match := func(p *api.Proposal, spec *api.ServiceSpec) error {
		c := z.Charter.Clone()
		wantCode(t, "Take", c.Take(&api.CharterPart{Entries: []*api.SignedEntry{p.Entry}, Specs: p.Specs}), "")
		_, _, err := c.Match(spec.Name, spec.Task)
		return err
	}
	sharing := withVolume(z.Spec("web", "serve"), "pos-1")
	err := match(propose(t, z.Charter, addOrder(t, sharing), deployer), sharing)
	wantRefusal(t, "Match(a protected volume)", err, warden.CodeDenied, "could share")
	more := withVolume(z.Spec("agent", "ship"), "cache")
	p := propose(t, z.Charter, addOrder(t, more), owner)
	wantCode(t, "Match(an honest line)", match(p, more), "")
	entry := guard.EntryOf(p.Entry)
	entry.Add.Orders[0].Uses = nil
	body, _ := proto.Marshal(entry)
	p.Entry = signBody(t, body, owner)
	wantRefusal(t, "Match(a line that lacks a use)", match(p, more), warden.CodeDenied, "does not say that")
}

func TestAReviewKeepsDeployersFromAProtectedService(t *testing.T) {
	z, owner, deployer := protectedZone(t)
	_, err := z.Charter.Review(propose(t, z.Charter, addOrder(t, withVolume(z.Spec("agent", "ship"), "site")), owner))
	wantRefusal(t, "Review(a volume of another service)", err, warden.CodeDenied, "could share")
	z.Signer = deployer
	z.Sign(func(d *guard.Draft) { d.AddVolume(&api.VolumeLine{Volume: "cache", Recipients: []string{"key"}}) })
	_, err = z.Charter.Review(propose(t, z.Charter, addOrder(t, withVolume(z.Spec("agent", "ship"), "cache")), owner))
	wantRefusal(t, "Review(a volume that deployers back up)", err, warden.CodeDenied, "but the charter allows")
	z.Value(&api.ValueLine{Config: true, Name: "script"}, "one")
	z.Value(&api.ValueLine{Config: true, Name: "script"}, "two")
	scripted := z.Spec("agent", "ship")
	scripted.Task.Configs = []*api.SecretReference{{SecretName: "script", Target: "/script", Mode: 0o444}}
	_, err = z.Charter.Review(propose(t, z.Charter, addOrder(t, scripted), owner))
	wantRefusal(t, "Review(a config with an older version)", err, warden.CodeDenied, "would accept older versions")
}

// Owners sign rules and the lines of protected services. Deployers sign all other lines.
func TestWhoseSignaturesAnEntryNeeds(t *testing.T) {
	const owners, deployers, both = "1 more owner", "1 more deployer", "1 more owner and 1 more deployer"
	z, _, _ := protectedZone(t)
	rules := protecting(z.Charter.Rules(), "agent", "probe")
	protected, other := z.Charter.Orders("agent")[0].Line(), z.Charter.Orders("web")[0].Line()
	orders := func(lines ...*api.OrderLine) *api.CharterLines { return &api.CharterLines{Orders: lines} }
	unknown := &api.CharterLines{}
	unknown.ProtoReflect().SetUnknown(unknownField)
	for _, c := range []struct {
		name  string
		rules *api.CharterRules
		lines *api.CharterLines
		want  string
	}{
		{"nothing", nil, nil, deployers},
		{"an ordinary line", nil, orders(other), deployers},
		{"an unknown line", nil, unknown, deployers},
		{"a protected line", nil, orders(protected), owners},
		{"a protected and an ordinary line", nil, orders(protected, other), both},
		{"rules", rules, nil, owners},
		{"rules and a protected line", rules, orders(protected), owners},
		{"rules and an ordinary line", rules, orders(other), both},
		{"rules and an unknown line", rules, unknown, both},
		{"rules and both lines", rules, orders(protected, other), both},
	} {
		entry := guard.EntryOf(propose(t, z.Charter, func(*guard.Draft) {}).Entry)
		entry.Rules, entry.Remove = c.rules, c.lines
		body, err := proto.Marshal(entry)
		wantCode(t, "Marshal", err, "")
		err = z.Charter.Append(signBody(t, body))
		wantRefusal(t, "Append("+c.name+")", err, warden.CodeUnauthentic, ": "+c.want+" must sign")
	}
}
