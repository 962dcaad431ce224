package guard_test

import (
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// shop returns a zone with one signed service. The service follows the secret "token", and pins
// version 1 of the config "site". shop also returns an honest manager's spec of a task.
func shop(t *testing.T) (*guardtest.Zone, *api.ServiceSpec, *api.TaskSpec) {
	z := guardtest.New(t, "pci")
	z.Sign(addNetwork("back"))
	for range 2 {
		z.Value(&api.ValueLine{Name: "token"}, "secret")
		z.Value(&api.ValueLine{Name: "other"}, "secret")
		z.Value(&api.ValueLine{Name: "site", Config: true}, "text")
	}
	spec := z.Spec("web", "true")
	spec.Task.Secrets = []*api.SecretReference{{SecretId: warden.NewID(), SecretName: "token", Target: "token", Mode: 0o400}}
	spec.Task.Configs = []*api.SecretReference{{SecretId: warden.NewID(), SecretName: "site", Target: "/site", Mode: 0o444, Version: 1}}
	spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN, Networks: []*api.NetworkAttachment{{NetworkId: warden.NewID(), NetworkName: "back"}}}
	z.Order(spec)
	return z, spec, api.Resolve(spec.Task, func(string) uint64 { return 2 })
}

func TestMatchTakesOnlyListedChoices(t *testing.T) {
	z, _, honest := shop(t)
	for name, c := range map[string]struct {
		change func(*api.TaskSpec)
		want   warden.Code
	}{
		"an older listed version":  {func(s *api.TaskSpec) { s.Secrets[0].Version = 1 }, ""},
		"an unlisted version":      {func(s *api.TaskSpec) { s.Secrets[0].Version = 3 }, warden.CodeDenied},
		"another version of a pin": {func(s *api.TaskSpec) { s.Configs[0].Version = 2 }, warden.CodeDenied},
		"another secret":           {func(s *api.TaskSpec) { s.Secrets[0].SecretName = "other" }, warden.CodeDenied},
		"a secret as a config":     {func(s *api.TaskSpec) { s.Secrets, s.Configs = s.Configs, s.Secrets }, warden.CodeDenied},
		"another network":          {func(s *api.TaskSpec) { s.Network.Networks[0].NetworkName = "front" }, warden.CodeDenied},
		"a reload command":         {func(s *api.TaskSpec) { s.ReloadCommand = []string{"CMD", "sh"} }, warden.CodeDenied},
		"another command":          {func(s *api.TaskSpec) { s.Command = []string{"sh"} }, warden.CodeDenied},
	} {
		claimed := api.Clone(honest)
		c.change(claimed)
		_, _, err := z.Charter.Match("web", claimed)
		wantCode(t, "Match("+name+")", err, c.want)
	}
	honest.Secrets[0].Templated, honest.Secrets[0].Signal, honest.Network.Networks[0].Aliases = true, "SIGUSR1", []string{"db"}
	signed, _, err := z.Charter.Match("web", honest)
	if err != nil || signed.Secrets[0].Templated || signed.Secrets[0].Signal != "" || len(signed.Network.Networks[0].Aliases) > 0 {
		t.Errorf("Match(settings that replace no task) = %v, %v, want the signed settings", signed, err)
	}
}

func TestManagersCannotChangeHowATaskReloads(t *testing.T) {
	z := guardtest.New(t, "pci")
	spec := z.Spec("web", "true")
	spec.Task.Identity, spec.Task.ReloadCommand = &api.TaskIdentity{}, []string{"CMD", "reload"}
	z.Order(spec)
	_, _, err := z.Charter.Match("web", spec.Task)
	wantCode(t, "Match(the signed spec)", err, "")
	for name, change := range map[string]func(*api.TaskSpec){
		"no command":  func(s *api.TaskSpec) { s.ReloadCommand = nil },
		"another way": func(s *api.TaskSpec) { s.Identity.OnChange = api.OnChange_ON_CHANGE_NONE },
	} {
		claimed := api.Clone(spec.Task)
		change(claimed)
		_, _, err := z.Charter.Match("web", claimed)
		wantCode(t, "Match("+name+")", err, warden.CodeDenied)
	}
}

func TestManagersCannotChangeWhoWrites(t *testing.T) {
	z := guardtest.New(t, "pci")
	spec := z.Spec("db", "true")
	spec.Task.Exclusive, spec.Task.LeaseNs = true, int64(time.Minute)
	z.Order(spec)
	_, _, err := z.Charter.Match("db", spec.Task)
	wantCode(t, "Match(the signed spec)", err, "")
	for name, change := range map[string]func(*api.TaskSpec){
		"not exclusive":  func(s *api.TaskSpec) { s.Exclusive = false },
		"no lease":       func(s *api.TaskSpec) { s.LeaseNs = 0 },
		"a longer lease": func(s *api.TaskSpec) { s.LeaseNs = int64(time.Hour) },
	} {
		claimed := api.Clone(spec.Task)
		change(claimed)
		_, _, err := z.Charter.Match("db", claimed)
		wantCode(t, "Match("+name+")", err, warden.CodeDenied)
	}
}

func TestATaskNeedsOneOrderThatCoversIt(t *testing.T) {
	z, spec, task := shop(t)
	spec.Labels = map[string]string{"team": "shop"}
	_, err := z.Charter.MatchService(spec)
	wantCode(t, "MatchService(an unsigned label)", err, warden.CodeDenied)
	z.Order(spec)
	spec.Replicas = 7
	_, err = z.Charter.MatchService(spec)
	wantCode(t, "MatchService(more replicas)", err, "")
	orders := z.Charter.Orders("web")
	for i, want := range []warden.Code{"", warden.CodeDenied} {
		z.Sign(func(d *guard.Draft) { d.RemoveOrder(orders[1-i]) })
		_, _, err = z.Charter.Match("web", task)
		wantCode(t, "Match after a removal", err, want)
	}
}

func TestAnOrderLeavesNothingToManagers(t *testing.T) {
	z, good, _ := shop(t)
	port := func(published uint32, zones ...string) func(*api.ServiceSpec) {
		return func(s *api.ServiceSpec) {
			s.Ports = []*api.PortConfig{{Protocol: api.Protocol_PROTOCOL_TCP, Mode: api.PublishMode_PUBLISH_INGRESS, Target: 80, Published: published, Zones: zones}}
		}
	}
	for name, c := range map[string]struct {
		change func(*api.ServiceSpec)
		want   warden.Code
	}{
		"a numbered port":        {port(80), ""},
		"a port without number":  {port(0), warden.CodeInvalid},
		"a port in another zone": {port(80, "edge"), warden.CodeInvalid},
		"the node's ID":          {func(s *api.ServiceSpec) { s.Task.Templates, s.Task.Env = true, []string{"A={{ .Node.ID }}"} }, warden.CodeInvalid},
		"a tag":                  {func(s *api.ServiceSpec) { s.Task.Image = "nginx:1" }, warden.CodeInvalid},
		"a missing command":      {func(s *api.ServiceSpec) { s.Task.Secrets[0].OnChange = api.OnChange_ON_CHANGE_COMMAND }, warden.CodeInvalid},
		"another zone":           {func(s *api.ServiceSpec) { s.Task.Zone = "edge" }, warden.CodeInvalid},
		"an unknown field":       {func(s *api.ServiceSpec) { s.Task.Secrets[0].ProtoReflect().SetUnknown(unknownField) }, warden.CodeUnsupported},
		"an unknown enum value":  {func(s *api.ServiceSpec) { s.Mode = 99 }, warden.CodeUnsupported},
	} {
		spec := api.Clone(good)
		c.change(spec)
		_, err := z.Charter.Draft().AddOrder(spec)
		wantCode(t, "AddOrder("+name+")", err, c.want)
	}
}

// Several orders may cover a task. The task gets the order that it equals, or else the newest one.
func TestMatchPrefersTheEqualOrder(t *testing.T) {
	z, spec, task := shop(t)
	for _, alias := range []string{"old", "middle", "new"} {
		spec.Task.Network.Networks[0].Aliases = []string{alias}
		z.Order(spec)
	}
	for claimed, want := range map[string]string{"old": "old", "middle": "middle", "new": "new", "unsigned": "new"} {
		task.Network.Networks[0].Aliases = []string{claimed}
		signed, _, err := z.Charter.Match("web", task)
		wantCode(t, "Match", err, "")
		if got := signed.Network.Networks[0].Aliases; !slices.Equal(got, []string{want}) {
			t.Errorf("Match(the alias %s) has the aliases %q, want %s", claimed, got, want)
		}
	}
}
