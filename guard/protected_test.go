package guard_test

import (
	"testing"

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

func TestOwnersSignForAProtectedService(t *testing.T) {
	z := guardtest.New(t, "pci")
	owner, deployer := z.Signer, guardtest.NewSigner(t)
	z.Sign(func(d *guard.Draft) { d.SetRules(protecting(z.Charter.Rules(), "agent")) })
	z.Value(&api.ValueLine{Config: true, Name: "conf"}, "one")
	spec := withVolume(z.Spec("agent", "ship"), "pos-{{.Task.Slot}}")
	spec.Task.Configs = []*api.SecretReference{{SecretName: "conf", Target: "/conf", Mode: 0o444}}
	agent := z.Order(spec)
	z.Order(withVolume(z.Spec("web", "serve"), "site"))
	z.Rules(func(r *api.CharterRules) { r.Deployers, r.HostNetworkForbidden = guardtest.Signers(1, deployer), true })
	wantCode(t, "CheckRunnable(agent)", z.Charter.CheckRunnable(z.Charter.Order(agent.Hash)), "")
	wantCode(t, "CheckRunnable(web)", z.Charter.CheckRunnable(z.Charter.Orders("web")[0]), warden.CodeWrongZone)

	// A reader of the chain that has no spec must reach the same verdicts.
	blind := guard.New("pci")
	wantCode(t, "Take", blind.Take(&api.CharterPart{Entries: z.Entries}), "")
	order := func(spec *api.ServiceSpec) func(*guard.Draft) {
		return func(d *guard.Draft) { _, err := d.AddOrder(spec); wantCode(t, "AddOrder", err, "") }
	}
	for name, change := range map[string]func(*guard.Draft){
		"a new order":         order(z.Spec("agent", "other")),
		"another spelling":    order(z.Spec("Agent", "other")),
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
	wantCode(t, "a deployer's own order", blind.Clone().Append(propose(t, z.Charter, order(z.Spec("web", "new")), deployer).Entry), "")
	for name, names := range map[string][]string{"protecting web": {"agent", "web"}, "unprotecting agent": nil} {
		p := propose(t, z.Charter, func(d *guard.Draft) { d.SetRules(protecting(z.Charter.Rules(), names...)) }, owner)
		wantCode(t, name, z.Charter.Clone().Append(p.Entry), warden.CodeInUse)
	}

	// These entries are validly signed, so nodes must refuse the tasks.
	match := func(p *api.Proposal, spec *api.ServiceSpec) error {
		c := z.Charter.Clone()
		wantCode(t, "Take", c.Take(&api.CharterPart{Entries: []*api.SignedEntry{p.Entry}, Specs: p.Specs}), "")
		_, _, err := c.Match(spec.Name, spec.Task)
		return err
	}
	sharing := withVolume(z.Spec("web", "serve"), "pos-1")
	wantCode(t, "Match(a protected volume)", match(propose(t, z.Charter, order(sharing), deployer), sharing), warden.CodeDenied)
	more := withVolume(z.Spec("agent", "ship"), "cache")
	p := propose(t, z.Charter, order(more), owner)
	wantCode(t, "Match(an honest line)", match(p, more), "")
	entry := guard.EntryOf(p.Entry)
	entry.Add.Orders[0].Uses = nil
	body, _ := proto.Marshal(entry)
	p.Entry = signBody(t, body, owner)
	wantCode(t, "Match(a line that lacks a use)", match(p, more), warden.CodeDenied)

	_, err := z.Charter.Review(propose(t, z.Charter, order(withVolume(z.Spec("agent", "ship"), "site")), owner))
	wantCode(t, "Review(a volume of another service)", err, warden.CodeDenied)
	z.Signer = deployer
	z.Sign(func(d *guard.Draft) { d.AddVolume(&api.VolumeLine{Volume: "cache", Recipients: []string{"key"}}) })
	_, err = z.Charter.Review(propose(t, z.Charter, order(more), owner))
	wantCode(t, "Review(a volume that deployers back up)", err, warden.CodeDenied)
	z.Value(&api.ValueLine{Config: true, Name: "script"}, "one")
	z.Value(&api.ValueLine{Config: true, Name: "script"}, "two")
	scripted := z.Spec("agent", "ship")
	scripted.Task.Configs = []*api.SecretReference{{SecretName: "script", Target: "/script", Mode: 0o444}}
	_, err = z.Charter.Review(propose(t, z.Charter, order(scripted), owner))
	wantCode(t, "Review(a config with an older version)", err, warden.CodeDenied)
}
