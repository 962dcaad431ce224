package dockerspec_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/test/specgen"
)

// extras are further settings of wardenctl, by the apply version that they need. Some are spelled
// in unusual ways, and today's managers would refuse some in a new service.
var extras = []struct {
	version uint32
	text    string
}{
	{1, `task:{restart_delay_ns:1 restart_attempts_max:3 force:2 stop_grace_ns:1 labels:{key:"warden.zone" value:"other"}}`},
	{1, `task:{restart_delay_ns:5000000000 resources:{limit_memory_bytes:5}}`},
	{1, `labels:{key:"warden.zone" value:"other"} labels:{key:"warden.zones" value:"other"}`},
	{1, `task:{env:"Z=1" env:"A={{if .Task.Slot}}" env:"Z=2"}`},
	{1, `task:{secrets:{secret_name:"db" target:"old" version:1 uid:70000}}`},
	{3, `endpoint_mode:ENDPOINT_MODE_VIP ports:{target:9 published:99 zones:"pci"} ports:{target:8 protocol:PROTOCOL_UDP mode:PUBLISH_HOST}`},
	{4, `task:{mounts:{type:MOUNT_TYPE_VOLUME source:"z{{.Task.Slot}}" target:"/z" no_copy:true} mounts:{type:MOUNT_TYPE_BIND source:"/a" target:"/a" propagation:"rslave"}}`},
	{4, `task:{mounts:{type:MOUNT_TYPE_BIND source:"/b" target:"/b" read_only:true writable_below:true} mounts:{type:MOUNT_TYPE_TMPFS target:"/t" tmpfs_mode:01777}}`},
	{4, `task:{container:{entrypoint:"/sbin/init" ulimits:{name:"nofile" soft:1 hard:2} ulimits:{name:"core"} capability_drop:"ALL" capability_add:"KILL" capability_add:"CHOWN"}}`},
	{4, `task:{container:{read_only:true dns_servers:"10.0.0.1" hosts:{name:"a" address:"2001:DB8::1"} stop_signal:"SIGQUIT"} health:{test:"NONE"} restart_window_ns:7}`},
	{4, `update:{parallelism:3 max_failure_ratio:0.123456789012 monitor_ns:5000000000 failure_action:FAILURE_ACTION_ROLLBACK}`},
	{4, `placement:{spreads:"node.labels.b" spreads:"node.labels.a" strategy:PLACEMENT_STRATEGY_RANDOM replicas_max_per_node:2} task:{resources:{generic:{key:"gpu" value:1}}}`},
	{6, `task:{container:{init:INIT_ALWAYS} logs:{files:3}}`},
	{6, `task:{container:{init:INIT_NEVER hostname:"a{{.Task.Slot}}"} platforms:{image:"nginx" names:"linux/amd64/v3" names:"linux/amd64"}}`},
}

// drawService returns a spec that wardenctl of any release has stored.
func drawService(t *rapid.T) *api.ServiceSpec {
	then := rapid.Uint32Range(1, warden.ApplyVersion).Draw(t, "version at the creation")
	spec := specgen.Spec(t, then)
	spec.Name = "web"
	for _, extra := range extras {
		if extra.version <= then && rapid.IntRange(0, 3).Draw(t, extra.text) == 3 {
			proto.Merge(spec, fromText(t, extra.text))
		}
	}
	if then >= warden.NetworksVersion && len(spec.Ports) == 0 && spec.Task.Network == nil {
		spec.Task.Network = &api.TaskNetwork{Mode: rapid.SampledFrom([]api.NetworkMode{0, api.NetworkMode_NETWORK_MODE_HOST, api.NetworkMode_NETWORK_MODE_NONE}).Draw(t, "network mode")}
	}
	if then < warden.ContainersVersion {
		return store(t, spec, spec) // An update adds no newer default.
	}
	if spec = store(t, spec, nil); then < warden.FirstEdition {
		spec.Task.Edition = 0
	}
	return spec
}

// read returns the spec as a client gets it, after the changes that the docker command makes in
// every update.
func read(t *rapid.T, spec *api.ServiceSpec) *swarm.ServiceSpec {
	d := fromJSON(t, toJSON(t, dockerspec.FormatServiceSpec(spec, rapid.Bool().Draw(t, "defaults"))))
	if c := d.TaskTemplate.ContainerSpec; rapid.Bool().Draw(t, "docker command") {
		c.Image = dockerspec.FamiliarImage(c.Image)
		slices.Reverse(c.Mounts)
		slices.Reverse(c.Ulimits)
	}
	return d
}

func TestPostingBackChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		current := drawService(t)
		text := toJSON(t, read(t, current))
		if got := accept(t, text, current); !proto.Equal(got, current) {
			t.Fatalf("posting %s gives\n%v, want\n%v", text, got, current)
		}
	})
}

// A change of one of Docker's fields has the same result as the change of Warden's field.
func TestOneChangeChangesNothingElse(t *testing.T) {
	type change struct {
		docker func(*swarm.ServiceSpec)
		warden string
	}
	changes := []change{
		{func(d *swarm.ServiceSpec) { d.TaskTemplate.ForceUpdate = 9 }, `task:{force:9}`},
		{func(d *swarm.ServiceSpec) { d.TaskTemplate.ContainerSpec.Image = "redis:7" }, `task:{image:"redis:7"}`},
		{func(d *swarm.ServiceSpec) { d.TaskTemplate.ContainerSpec.TTY = true }, `task:{container:{tty:true}}`},
		{func(d *swarm.ServiceSpec) { d.TaskTemplate.ContainerSpec.StopGracePeriod = new(time.Duration(7)) }, `task:{stop_grace_ns:7}`},
		{func(d *swarm.ServiceSpec) { d.TaskTemplate.Placement.MaxReplicas = 7 }, `placement:{replicas_max_per_node:7}`},
		{func(d *swarm.ServiceSpec) { d.Labels[dockerspec.ZoneLabel] = "dmz" }, `task:{zone:"dmz"}`},
		{func(d *swarm.ServiceSpec) {
			p := d.TaskTemplate.Placement
			p.Constraints = append(p.Constraints, "node.labels.a==b")
		}, `task:{constraints:"node.labels.a==b"}`},
		{func(d *swarm.ServiceSpec) {
			c := d.TaskTemplate.ContainerSpec
			c.Secrets = append(c.Secrets, &swarm.SecretReference{SecretName: "new"})
		}, `task:{secrets:{secret_name:"new" mode:0444}}`},
		{func(d *swarm.ServiceSpec) {
			if job := d.Mode.ReplicatedJob; job != nil {
				*job.TotalCompletions, *job.MaxConcurrent = 7, 7
			} else {
				*d.Mode.Replicated.Replicas = 7
			}
		}, `replicas:7`},
	}
	rapid.Check(t, func(t *rapid.T) {
		current := drawService(t)
		c := changes[rapid.IntRange(0, len(changes)-1).Draw(t, "change")]
		d, want := read(t, current), api.Clone(current)
		c.docker(d)
		proto.Merge(want, fromText(t, c.warden))
		if want.Task.Image != current.Task.Image {
			if current.Task.Image == warden.HostImage {
				return // The default network and the init depend on whether the image is "host".
			}
			d.TaskTemplate.Placement.Platforms = nil
		}
		if want.Mode.Job() && want.Replicas == 7 {
			want.MaxConcurrent = 7
		}
		want = store(t, want, current)
		if got := accept(t, toJSON(t, d), current); !proto.Equal(got, want) {
			t.Fatalf("posting %s gives\n%v, want\n%v", toJSON(t, d), got, want)
		}
	})
}

// drawDocker returns the JSON of a spec that a client may send.
func drawDocker(t *rapid.T) string {
	d := fromJSON(t, clientSpecs[rapid.SampledFrom(slices.Sorted(maps.Keys(clientSpecs))).Draw(t, "client")])
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(samples)), func(path string) bool {
		return samples[path].class == refused || strings.HasPrefix(path, "Mode.") || strings.HasSuffix(path, "ID") && !strings.Contains(path, "File.")
	})
	for _, path := range rapid.SliceOfN(rapid.SampledFrom(paths), 0, 8).Draw(t, "fields") {
		// Decoding into a spec that has values adds to them.
		next := fromJSON(t, toJSON(t, d))
		if err := json.Unmarshal([]byte(samples[path].specJSON(t, path, true)), next); err != nil {
			t.Fatal(err)
		}
		if _, found := dockerspec.ParseService(next, nil, newest); found.Err("") == nil {
			d = next
		}
	}
	d.Name = "web"
	for _, c := range d.TaskTemplate.ContainerSpec.Configs {
		c.ConfigID = idOf(c.ConfigName)
	}
	return toJSON(t, d)
}

// Posting a spec a second time changes nothing, although a manager has resolved its names. Neither
// does posting what the API returns for it.
func TestRepeatedPostChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var current *api.ServiceSpec
		switch rapid.IntRange(0, 2).Draw(t, "history") {
		case 1:
			current = accept(t, drawDocker(t), nil)
		case 2:
			if current = drawService(t); current.Mode.Job() {
				current = nil
			}
		}
		text := drawDocker(t)
		once := accept(t, text, current)
		for _, again := range []string{text, toJSON(t, read(t, once))} {
			if got := accept(t, again, once); !proto.Equal(got, once) {
				t.Fatalf("after %s, posting %s gives\n%v, want\n%v", text, again, got, once)
			}
		}
	})
}
