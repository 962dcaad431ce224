package compose

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// specOf returns the spec that deploying the first service of a file gives.
func specOf(t *testing.T, file string, current *api.ServiceSpec) *api.ServiceSpec {
	t.Helper()
	service := mustLoad(t, fromText(file)).Services[0]
	spec, findings := dockerspec.ParseService(&service.Spec, current, dockerspec.Options{})
	must(t, findings.Err("parsing the service"))
	service.Extend(spec)
	return spec
}

func TestExtensionsAreSetKeptAndReset(t *testing.T) {
	const rest = `
  db: {image: db}
secrets: {key: {external: true}}
configs: {site: {external: true}}
`
	const without = `
services:
  app:
    image: app
    ports: ["80:8080", "53:53/udp", "443:8443"]
    secrets: [key, {source: key, target: second}]
    configs: [{source: site, target: etc/site}]` + rest
	const with = `
services:
  app:
    image: app
    ports: ["80:8080", "53:53/udp", {target: 8443, published: 443, x-warden: {zones: [edge]}}]
    secrets: [key, {source: key, target: second, x-warden: {version: 3, env: KEY}}]
    configs: [{source: site, target: etc/site, x-warden: {signal: hup}}]
    x-warden:
      zone: pci
      confinement: strict
      affinities: [service == db, service==other_db]
      anti_affinities: service.labels.tier==web
      placement_strategy: binpack
      port_zones: {8080: [dmz, b], 53/udp: dns}` + rest
	const reset = `
services:
  app:
    image: app
    ports: ["80:8080", "53:53/udp", "443:8443"]
    secrets: [key, {source: key, target: second, x-warden: {version: latest, env: ""}}]
    configs: [{source: site, target: etc/site, x-warden: {on_change: restart}}]
    x-warden:
      zone: default
      confinement: ordinary
      affinities: []
      anti_affinities: []
      placement_strategy: default
      port_zones: {8080: [], 53: [], 8443: []}` + rest

	plain := specOf(t, without, nil)
	plain.Task.Zone, plain.Task.Container.Confinement = "default", api.Confinement_CONFINEMENT_ORDINARY
	want := api.Clone(plain)
	want.Task.Zone, want.Task.Container.Confinement = "pci", api.Confinement_CONFINEMENT_STRICT
	want.Placement = &api.Placement{Affinities: []string{"service==shop_db", "service==other_db"},
		AntiAffinities: []string{"service.labels.tier==web"}, Strategy: api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK}
	want.Ports[0].Zones, want.Ports[1].Zones, want.Ports[2].Zones = []string{"dns"}, []string{"b", "dmz"}, []string{"edge"}
	want.Task.Secrets[1].Version, want.Task.Secrets[1].Env = 3, "KEY"
	want.Task.Configs[0].OnChange, want.Task.Configs[0].Signal = api.OnChange_ON_CHANGE_SIGNAL, "SIGHUP"
	// The last file names the default zone.
	plain.DockerFields["Labels."+dockerspec.ZoneLabel] = "stated"
	for _, step := range []struct {
		name, file    string
		current, want *api.ServiceSpec
	}{{"set", with, nil, want}, {"set again", with, want, want}, {"absent", without, want, want}, {"reset", reset, want, plain}} {
		if got := specOf(t, step.file, step.current); !proto.Equal(got, step.want) {
			t.Errorf("%s: the spec is\n%v\nwant\n%v", step.name, got, step.want)
		}
	}
}

func TestProgramOfTheHost(t *testing.T) {
	task := specOf(t, "services: {app: {image: host, command: /bin/true, x-warden: {host_program: true}}}", nil).Task
	if task.Image != warden.HostImage || task.Container.Confinement != api.Confinement_CONFINEMENT_STRICT {
		t.Errorf("the task is %v, want a strict program of the host", task)
	}
}

func TestNoNewPrivilegesApplies(t *testing.T) {
	if c := specOf(t, "services: {app: {image: app, security_opt: ['no-new-privileges:true']}}", nil).Task.Container; !c.NoNewPrivileges {
		t.Errorf("the container is %v, want no new privileges", c)
	}
}

func TestImageInAFileOfTheNode(t *testing.T) {
	const image = "docker-archive:/srv/App.tar"
	if got := specOf(t, "services: {app: {image: '"+image+"'}}", nil).Task.Image; got != image {
		t.Errorf("the image is %q, want %q", got, image)
	}
}

// A service gets its own zone as a label, or else the stack's. A network or config without zones
// gets the zone of its users, none if they differ, and the stack's if it is unused.
func TestZonesBecomeLabels(t *testing.T) {
	stack := mustLoad(t, fromText(`
x-warden: {zone: main}
services:
  a: {image: a, networks: [default, mixed]}
  b: {image: a, networks: [mixed, own, shared], configs: [site], x-warden: {zone: pci}}
  c: {image: a, networks: [labelled], deploy: {labels: {warden.zone: old}}}
networks:
  labelled: {labels: {warden.zones: old}}
  mixed:
  own:
  shared: {x-warden: {zones: [pci, main]}}
configs:
  site: {content: a}
  unused: {content: a}
`))
	var got []string
	for _, s := range stack.Services {
		got = append(got, s.Key+"="+s.Spec.Labels[dockerspec.ZoneLabel])
	}
	for _, n := range stack.Networks {
		got = append(got, n.Key+"="+n.Spec.Labels[dockerspec.ZonesLabel])
	}
	for _, c := range stack.Configs {
		got = append(got, c.Key+"="+c.Spec.Labels[dockerspec.ZonesLabel])
	}
	want := []string{"a=main", "b=pci", "c=old", "default=main", "labelled=old", "mixed=", "own=pci", "shared=main,pci", "site=pci", "unused=main"}
	if !slices.Equal(got, want) {
		t.Errorf("the zones are %q, want %q", got, want)
	}
	checkYAML(t, stack, nil)
}
