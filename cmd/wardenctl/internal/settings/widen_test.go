package settings

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/internal/network/egress"
	"warden/internal/state/quota"
)

func widens(changes []Change) bool {
	return slices.ContainsFunc(changes, func(c Change) bool { return c.Widens })
}

// The sign says which side allows more: < the right, > the left, <> each in its way, = neither.
func TestWhatWidens(t *testing.T) {
	for _, c := range [][4]string{
		{"cluster", "cert-expiry 30d; audit-retention 500d; identity-ttl 1d; unlock-shares required; autolock true", "<", ""},
		{"cluster", "", "<", "auto-unlock allow; default-quota tasks=none"},
		{"cluster", "data-path-port 51830", "<>", ""},
		{"cluster", "", "=", "placement-strategy binpack"},
		{"zone", "offline-limit 1h; lost-volume wait; exec forbid; image nginx; protect logs; quota tasks=9; cap-drop KILL", "<", ""},
		{"zone", "offline-limit 1h", "<", "offline-limit 2h; deploy-on-managers allow; host-port 53; quota tasks=300000"},
		{"zone", "image r.example/a/*; name-prefix shop; port-range 80", ">", "image r.example/a/b; name-prefix sh; port-range 80-90"},
		{"zone", "egress listed; egress-add 10.0.0.0/8", ">", "egress listed; egress-add 10.1.2.3:443"},
		{"zone", "", "=", "egress-add 10.1.2.3; cap-add KILL; quota cpus=none"},
		{"zone", "", "<", "ipv6 allow"},
		{"zone", "", "=", "egress-add fd12::5"},
		{"zone", "ipv6 allow", "<", "ipv6 allow; egress-add fd12::5"},
		{"zone", "ipv6 allow", "=", "ipv6 allow; egress-add 2001:db8::1 10.1.2.3 fd00:ec2::254"},
		{"zone", "ipv6 allow; egress listed; egress-add ::/0", "<", "ipv6 allow; egress listed; egress-add ::/0 fd12::5"},
		{"zone", "log-forward journald", "<>", ""},
		{"issuer", "email-proof required", "<", "ttl 1h"},
		{"operator", "grant admin", ">", "grant maintainer:a auditor"},
		{"operator", "grant viewer:a", "<", "grant deployer:a; oidc corp:sub=1; subject CN=a"},
		{"operator", "grant deployer:a", "<>", "grant viewer:b"},
	} {
		changes := kinds[c[0]].table.diff(sideOf(t, c[0], c[1]), sideOf(t, c[0], c[3]))
		if len(changes) == 0 {
			t.Errorf("diff(%q, %q) is empty", c[1], c[3])
		}
		for _, got := range changes {
			if got.Widens != strings.Contains(c[2], "<") || got.Narrows != strings.Contains(c[2], ">") {
				t.Errorf("diff(%q, %q): %s widens %t, narrows %t; want %s", c[1], c[3], got.Key, got.Widens, got.Narrows, c[2])
			}
		}
	}
	temporary := &api.Operator{Grants: []*api.Grant{{Role: "admin", EndsNs: 1}}}
	if len(DiffOperator(temporary, nil)) > 0 || !widens(DiffOperator(temporary, &api.Operator{Grants: []*api.Grant{{Role: "admin"}}})) {
		t.Error("DiffOperator counts a grant that ends")
	}
}

func sideOf(t *testing.T, kind, text string) side {
	record := mustRead(t, kind, text)
	cluster, _ := record.(*api.Cluster)
	return side{record: record, cluster: cmp.Or(cluster, NewCluster())}
}

// samples has values for the settings of a zone that are not words. They overlap on purpose.
var samples = map[string][]string{
	"host-port": {"53/udp", "80"}, "egress-add": {"10.0.0.0/8:443", "10.1.2.3", "10.1.2.3:400-500"},
	"cap-add": {"ALL", "KILL", "NET_ADMIN"}, "cap-drop": {"ALL", "KILL", "NET_ADMIN"},
	"image":      {"*", "host", "r.example/a/*", "r.example/a/b", "r.example/ab"},
	"bind-mount": {"/", "/sys", "/var/log", "/var/run/docker.sock"}, "share-server": {"nas"},
	"identity-dns": {"*.example.org", "a.example.org"}, "audience": {"sts"},
	"log-forward": {"none", "journald"}, "log-destination": {"journald", "tcp://logs:514"}, "offline-limit": {"0", "1h"},
	"name-prefix": {"sh", "shop"}, "port-range": {"80", "80-90", "91"}, "quota": {"tasks=1", "tasks=300000", "tasks=none", "cpus=1"},
}

func drawTexts(t *rapid.T, r *Row) []string {
	choices := samples[r.Key]
	if choices == nil {
		choices = strings.Split(r.value.kind, "|")
	}
	return rapid.SliceOfN(rapid.SampledFrom(choices), 0, map[Shape]int{One: 1, List: 2, Map: 2}[r.Shape]).Draw(t, r.Key)
}

var (
	zoneRules = Zone.Only(func(r *Row) bool { return !r.Compared })
	zoneRows  = slices.Concat(zoneRules, Allowance, Table{Protect})
)

// redraw returns a copy of the zone with drawn values for the rows. It protects at most "logs".
func redraw(t *rapid.T, z *api.Zone, rows ...*Row) *api.Zone {
	for _, r := range rows {
		var err error
		next := api.Clone(z)
		switch logs := next.TaskPolicy.Protected("logs"); {
		case r == Protect:
			err = r.Set(next, Without([]string{"logs"}, r.Get(z)))
		case slices.Contains(Zone, r):
			err = r.Set(next, drawTexts(t, r))
		case logs != nil:
			err = r.Set(logs, drawTexts(t, r))
		}
		if err != nil {
			t.Fatal(err)
		}
		if Normalize(next) == nil { // A capability may be on both lists.
			z = next
		}
	}
	return z
}

func drawZone(t *rapid.T) *api.Zone {
	return redraw(t, &api.Zone{}, slices.Concat(zoneRules, Table{Protect}, Allowance)...)
}

// probes returns tasks that each need one thing from their zone.
func probes() map[string]*api.TaskSpec {
	bind := func(path, propagation string) *api.TaskSpec {
		return &api.TaskSpec{Mounts: []*api.Mount{
			{Type: api.MountType_MOUNT_TYPE_BIND, Source: path, Target: path, ReadOnly: true, Propagation: propagation}}}
	}
	all := map[string]*api.TaskSpec{
		"host network": {Network: &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_HOST}},
		"ordinary":     {Container: &api.Container{Confinement: api.Confinement_CONFINEMENT_ORDINARY, CapabilityDrop: []string{"ALL"}}},
		"secret":       {Secrets: []*api.SecretReference{{SecretName: "s", Env: "S"}}},
		"DNS name":     {Identity: &api.TaskIdentity{DnsNames: []string{"a.example.org"}}},
		"audience":     {Identity: &api.TaskIdentity{Audiences: []string{"sts"}}},
		"journald":     {LogForward: &api.LogForward{Destination: "journald"}},
		"rslave":       bind("/var/log", "rslave"),
		"share": {Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "v", Target: "/v",
			DriverOptions: map[string]string{"type": "nfs", "o": "addr=nas", "device": ":/v"}}}},
	}
	for _, path := range samples["bind-mount"][1:] {
		all[path] = bind(path, "")
	}
	for _, name := range []string{"KILL", "CHOWN", "NET_ADMIN"} {
		all[name] = &api.TaskSpec{Container: &api.Container{CapabilityAdd: []string{name}}}
	}
	for _, image := range []string{"host", "r.example/a/b", "r.example/a/c", "r.example/ab"} {
		all[image] = &api.TaskSpec{Image: image}
	}
	for _, spec := range all {
		spec.Image, spec.Network = cmp.Or(spec.Image, "r.example/a/b"), cmp.Or(spec.Network, &api.TaskNetwork{})
	}
	return all
}

// verdicts asks the checks of managers and nodes what the zone allows.
func verdicts(z *api.Zone, tasks map[string]*api.TaskSpec) map[string]bool {
	p := z.TaskPolicy
	limit := quota.Limit(&api.Cluster{ApplyVersion: warden.ApplyVersion, DefaultQuotas: quota.Defaults()}, z, quota.Tasks)
	all := map[string]bool{
		"a deployer changes logs": !p.Protects("logs"), "260000 tasks": limit == quota.None || limit >= 260_000,
		"others take a name": !z.Owned.HasName("shell"), "others take a port": !z.Owned.HasPort(85),
	}
	calls, _ := egress.ParseAll([]string{"10.1.2.3:80", "10.1.2.3:450", "10.9.9.9:443"})
	for _, call := range calls {
		all[call.String()] = p.EgressList().Allows(call)
	}
	for _, service := range []string{"web", "logs"} {
		own := p.For(service)
		all[service+": setuid"] = own.GetSetuidAllowed()
		for name, spec := range tasks {
			all[service+": "+name] = own.Check(spec, nil) == nil && !api.RefusesHostNetwork(warden.ApplyVersion, z, service, spec)
		}
	}
	return all
}

func TestWhatAllowsMoreIsMarked(t *testing.T) {
	tasks := probes()
	rapid.Check(t, func(t *rapid.T) {
		was := drawZone(t)
		before := verdicts(was, tasks)
		for _, r := range zoneRows {
			is := redraw(t, was, append(rapid.SliceOfN(rapid.SampledFrom(zoneRows), 0, 1).Draw(t, "also"), r)...)
			changes, after := DiffZone(was, is, NewCluster(), NewCluster()), verdicts(is, tasks)
			narrows := slices.ContainsFunc(changes, func(c Change) bool { return c.Narrows })
			for _, name := range slices.Sorted(maps.Keys(after)) {
				if !before[name] && after[name] && !widens(changes) || before[name] && !after[name] && !narrows {
					t.Fatalf("DiffZone(%v, %v) has no mark, but the verdict on %q becomes %t", was, is, name, after[name])
				}
			}
		}
	})
}

func TestZoneUpdatesMakeTheChanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		z, want := redraw(t, &api.Zone{}, zoneRules...), redraw(t, &api.Zone{}, zoneRules...)
		commands := ZoneUpdates(DiffZone(z, want, nil, nil))
		for _, words := range commands {
			flags, r := pflag.NewFlagSet("", pflag.ContinueOnError), &api.UpdateZoneRequest{}
			Zone.UpdateFlags(flags, r)
			errs := []error{flags.Parse(words), nil, nil, nil}
			z.TaskPolicy, errs[1] = z.TaskPolicy.Changed(r)
			z.Owned, errs[2] = z.Owned.Changed(r.OwnedRemove, r.OwnedAdd)
			z.Quotas, errs[3] = quota.Changed(z.Quotas, r.Quotas)
			if err := cmp.Or(errs...); err != nil {
				t.Fatalf("zone update %q = %v", words, err)
			}
			z.HostPorts = api.ChangeHostPorts(z.HostPorts, r.HostPortsRemove, r.HostPortsAdd)
			z.HostNetworkForbidden = *cmp.Or(r.HostNetworkForbidden, &z.HostNetworkForbidden)
			z.WaitForLostVolumes = *cmp.Or(r.WaitForLostVolumes, &z.WaitForLostVolumes)
			z.OfflineLimitNs = *cmp.Or(r.OfflineLimitNs, &z.OfflineLimitNs)
			z.DeployOnManagers = *cmp.Or(r.DeployOnManagers, &z.DeployOnManagers)
		}
		if left := ZoneUpdates(DiffZone(z, want, nil, nil)); len(left) > 0 {
			t.Fatalf("after %q, the zone still needs %q", commands, left)
		}
	})
}

func TestZoneUpdatesOfProtectedServices(t *testing.T) {
	protecting := func(all ...*api.ProtectedService) *api.Zone {
		return &api.Zone{TaskPolicy: &api.TaskPolicy{ProtectedServices: all}}
	}
	was := protecting(&api.ProtectedService{Name: "a", Setuid: true},
		&api.ProtectedService{Name: "b", Capabilities: []string{"KILL"}, Images: []string{"*"}})
	is := protecting(&api.ProtectedService{Name: "b", HostSys: true}, &api.ProtectedService{Name: "c"})
	want := [][]string{{"--unprotect", "a"},
		strings.Fields("--protect b --cap-drop KILL --image-rm * --host-sys allow"), {"--protect", "c"}}
	if got := ZoneUpdates(DiffZone(was, is, nil, nil)); !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("ZoneUpdates = %q, want %q", got, want)
	}
}

// Too few drawn zones have this combination.
func TestCapDropOfAStrictZoneLimitsAProtectedService(t *testing.T) {
	was := mustRead(t, "zone", "confinement strict; cap-drop KILL; protect logs").(*api.Zone)
	was.TaskPolicy.Protected("logs").OrdinaryConfinement = true
	is := api.Clone(was)
	is.TaskPolicy.CapabilityDrop = nil
	if !widens(DiffZone(was, is, nil, nil)) {
		t.Errorf("DiffZone(%v, %v) does not widen", was, is)
	}
}
