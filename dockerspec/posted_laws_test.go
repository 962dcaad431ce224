package dockerspec_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"

	"warden/api"
	"warden/dockerspec"
)

// The laws of this file: each field that was accepted comes back equal, and nothing is added that
// Swarm would not add.

// valuesOf returns the JSON of each non-zero value in an object, keyed by the value's path.
func valuesOf(t failer, object any) map[string]string {
	var root any
	if err := json.Unmarshal([]byte(toJSON(t, object)), &root); err != nil {
		t.Fatalf("Unmarshal(%v) = %v", object, err)
	}
	all := map[string]string{}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch v := value.(type) {
		case map[string]any:
			for key, member := range v {
				walk(path+"."+key, member)
			}
		case []any:
			for i, entry := range v {
				walk(fmt.Sprintf("%s[%d]", path, i), entry)
			}
		default:
			if v != nil && v != false && v != 0.0 && (v != "" || strings.Contains(path, "Labels.")) {
				all[path[1:]] = toJSON(t, v)
			}
		}
	}
	walk("", root)
	return all
}

// wantAsPosted compares two objects. added matches the lines PATH=VALUE that Swarm adds, too.
func wantAsPosted(t failer, posted, shown any, added *regexp.Regexp) {
	t.Helper()
	want, got := valuesOf(t, posted), valuesOf(t, shown)
	var faults []string
	for path, value := range want {
		if got[path] != value {
			faults = append(faults, fmt.Sprintf("%s = %s, want %s", path, got[path], value))
		}
	}
	for path, value := range got {
		if want[path] == "" && !added.MatchString(path+"="+value) {
			faults = append(faults, fmt.Sprintf("%s = %s was added", path, value))
		}
	}
	if slices.Sort(faults); len(faults) > 0 {
		t.Fatalf("after posting %s:\n%s", toJSON(t, posted), strings.Join(faults, "\n"))
	}
}

func anyOf(patterns ...string) *regexp.Regexp {
	return regexp.MustCompile("(^|\\.)(" + strings.Join(patterns, "|") + ")$")
}

// Swarm stores these words as numbers, and shows the word for 0.
var addedToServices = anyOf(`Isolation="default"`, `Runtime="container"`, `EndpointSpec.Mode="vip"`, `Protocol="tcp"`, `PublishMode="ingress"`,
	`(Update|Rollback)Config.(FailureAction="pause"|Order="stop-first")`, `RestartPolicy.Condition="any"`,
	`Replicated.Replicas=1`,
	// Swarm refuses a reference that lacks one of these.
	`(Secret|Config)(ID|Name)=.*`, `File.(Name=.*|[UG]ID="0"|Mode=292)`)

// unusual holds parts of a ContainerSpec that Warden stores in another form.
var unusual = []string{
	`{"Hosts":["10.0.0.1 db db.local","10.0.0.2  cache"]}`,
	`{"Hosts":["[2001:db8::1] db","2001:DB8::2 other"]}`,
	`{"Groups":["audio","audio"]}`,
	`{"Healthcheck":{"Test":["NONE"],"Retries":2}}`,
	`{"CapabilityAdd":["cap_chown","KILL"],"CapabilityDrop":["net_raw","all"]}`,
	`{"StopSignal":"9"}`,
	`{"Env":["B=1","A="]}`,
	`{"Ulimits":[{"Name":"nofile","Soft":1,"Hard":2},{"Name":"core","Soft":-1,"Hard":-1}]}`,
	`{"Image":"127.0.0.1:5999/app"}`,
	`{"Mounts":[{"Type":"bind","Source":"/srv//a/","Target":"/z/","BindOptions":{"Propagation":"rprivate"}},{"Type":"tmpfs","Target":"/a"}]}`,
	`{"Mounts":[{"Type":"volume","Source":"data","Target":"/data","Consistency":"default","VolumeOptions":{"Subpath":"a/"}}]}`,
	`{"Privileges":{"Seccomp":{"Mode":"default"},"AppArmor":{"Mode":"default"}}}`,
	`{"Labels":{"empty":""},"Dir":"/srv/","User":"0:0"}`,
}

func TestServicesComeBackAsPosted(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		posted := fromJSON(t, drawDocker(t))
		for _, part := range rapid.SliceOfN(rapid.SampledFrom(unusual), 0, 3).Draw(t, "unusual") {
			next := fromJSON(t, toJSON(t, posted))
			if err := json.Unmarshal([]byte(part), next.TaskTemplate.ContainerSpec); err != nil {
				t.Fatal(err)
			}
			if _, found := dockerspec.ParseService(next, nil, newest); found.Err("") == nil {
				posted = next
			}
		}
		shown := dockerspec.FormatServiceSpec(accept(t, toJSON(t, posted), nil), false)
		// A variable without a value is left out with a warning. Its text may be a password, and
		// viewers read both the names of variables and the stored spellings.
		c := posted.TaskTemplate.ContainerSpec
		c.Env = slices.DeleteFunc(c.Env, func(variable string) bool { return !strings.Contains(variable, "=") })
		// Swarm replaces the name of a network with its ID.
		for i, n := range posted.TaskTemplate.Networks {
			posted.TaskTemplate.Networks[i].Target = idOf(strings.TrimRight(n.Target, "0"))
		}
		wantAsPosted(t, posted, shown, addedToServices)
	})
}

// drawLabels returns the labels of a network, secret or config, and the options of its request.
func drawLabels(t *rapid.T) (map[string]string, dockerspec.Options) {
	labels := rapid.MapOfN(rapid.StringMatching(`[a-z][a-z.]{0,5}`), rapid.StringMatching(`[ -~]{0,5}`), 0, 3).Draw(t, "labels")
	if zones := rapid.SampledFrom([]string{"", "", "default", "pci", "default,pci"}).Draw(t, "zones"); zones != "" {
		labels[dockerspec.ZonesLabel] = zones
	}
	opt := newest
	opt.Zone = rapid.SampledFrom([]string{"", "default", "pci"}).Draw(t, "the request's zone")
	return labels, opt
}

func TestNetworksComeBackAsPosted(t *testing.T) {
	added := anyOf(`Id=.*`, `Created=.*`, `Scope="swarm"`, `EnableIPv4=true`, `IPAM.Driver="default"`)
	rapid.Check(t, func(t *rapid.T) {
		labels, opt := drawLabels(t)
		posted := network.CreateRequest{Name: "net", Driver: "overlay", Labels: labels,
			Internal: rapid.Bool().Draw(t, "internal"), Attachable: rapid.Bool().Draw(t, "attachable"),
			Options: rapid.MapOf(rapid.SampledFrom([]string{"encrypted", "com.docker.network.driver.mtu"}), rapid.Just("1")).Draw(t, "options")}
		posted.EnableIPv6 = new(rapid.Bool().Draw(t, "IPv6"))
		if rapid.Bool().Draw(t, "subnet") {
			posted.IPAM = &network.IPAM{Config: []network.IPAMConfig{{Subnet: netip.MustParsePrefix("10.9.0.0/24")}}}
		}
		r, found := dockerspec.ParseNetwork(&posted, opt)
		if err := found.Err(""); err != nil {
			t.Fatal(err)
		}
		stored := &api.Network{Name: r.Name, Labels: r.Labels, Zones: r.Zones, ZonesImplied: r.ZonesImplied, Internal: r.Internal,
			Attachable: r.Attachable, Subnet: r.Subnet, Options: r.Options}
		wantAsPosted(t, posted, dockerspec.FormatNetwork(stored), added)
	})
}

func TestSecretsAndConfigsComeBackAsPosted(t *testing.T) {
	nothing := anyOf("nothing")
	rapid.Check(t, func(t *rapid.T) {
		labels, opt := drawLabels(t)
		posted := swarm.ConfigSpec{Annotations: swarm.Annotations{Name: "file", Labels: labels},
			Data:       rapid.SliceOfN(rapid.Byte(), 1, 4).Draw(t, "data"),
			Templating: rapid.SampledFrom([]*swarm.Driver{nil, {Name: "golang"}}).Draw(t, "templating")}
		r, found := dockerspec.ParseConfig(&posted, opt)
		if err := found.Err(""); err != nil {
			t.Fatal(err)
		}
		stored := &api.Secret{Name: r.Name, Labels: r.Labels, Zones: r.Zones, ZonesImplied: r.ZonesImplied, TemplateDriver: r.TemplateDriver}
		wantAsPosted(t, posted, dockerspec.FormatConfig(stored, r.Data).Spec, nothing)
		posted.Data = nil
		wantAsPosted(t, posted, dockerspec.FormatSecret(stored).Spec, nothing)
	})
}

func TestContainersComeBackAsPosted(t *testing.T) {
	parts := map[string][]string{
		"Config": {`"Cmd":["a","b c"]`, `"Entrypoint":["sh"]`, `"Env":["A=1"]`, `"User":"7"`, `"WorkingDir":"/a"`, `"Hostname":"box"`, `"Tty":true`,
			`"Labels":{"a":"b"}`, `"StopSignal":"quit"`, `"StopTimeout":3`, `"OpenStdin":true`, `"AttachStdout":true`, `"Image":"app"`,
			`"Labels":{"warden.zone":"default"}`, `"Labels":{"warden.zone":"pci"}`,
			`"Volumes":{"/anonymous/":{}}`, `"NetworkDisabled":true`},
		"HostConfig": {`"Tmpfs":{"/t":"size=1m,ro","/u/":"rw,uid=7"}`, `"Binds":["/srv/:/a:ro,rprivate","data:/b:nocopy,cached"]`,
			`"ShmSize":1048576`, `"ReadonlyRootfs":true`,
			`"Mounts":[{"Type":"volume","Source":"vol","Target":"/v"}]`, `"CapDrop":["all"]`, `"GroupAdd":["audio"]`, `"Dns":["10.0.0.1"]`,
			`"ExtraHosts":["db:10.0.0.1"]`, `"Init":true`, `"PidsLimit":9`, `"AutoRemove":true`,
			`"NanoCpus":1000000000,"CpuQuota":0,"CpuPeriod":0`, `"NanoCpus":0,"CpuQuota":25000,"CpuPeriod":50000`,
			`"CgroupnsMode":"private"`, `"IpcMode":"private"`, `"Isolation":"default"`, `"VolumeDriver":"local"`,
			`"ContainerIDFile":"/tmp/id"`,
			`"SecurityOpt":["no-new-privileges:true","seccomp=builtin"]`, `"SecurityOpt":["no-new-privileges=false"]`},
	}
	added := anyOf(`NetworkMode="(bridge|none)"`, `LogConfig.Type="json-file"`, `RestartPolicy.Name="no"`, `ShmSize=67108864`,
		`(Cgroupns|Ipc)Mode="private"`)
	rapid.Check(t, func(t *rapid.T) {
		posted := container.CreateRequest{Config: &container.Config{Image: "127.0.0.1:5999/app"}, HostConfig: &container.HostConfig{}}
		into := map[string]any{"Config": posted.Config, "HostConfig": posted.HostConfig}
		for _, name := range slices.Sorted(maps.Keys(parts)) {
			members := rapid.SliceOfDistinct(rapid.SampledFrom(parts[name]), rapid.ID).Draw(t, name)
			if err := json.Unmarshal([]byte("{"+strings.Join(members, ",")+"}"), into[name]); err != nil {
				t.Fatal(err)
			}
		}
		opt := newest
		opt.Zone = rapid.SampledFrom([]string{"", "default", "pci"}).Draw(t, "the request's zone")
		spec, found := dockerspec.ParseContainer("box", &posted, dockerspec.ContainerOptions{Options: opt})
		if err := found.Err(""); err != nil {
			t.Fatal(err)
		}
		spec.Task.Image += ":latest@sha256:" + strings.Repeat("0", 64) // as a manager pins it
		shown := dockerspec.Container{Service: &api.Service{Spec: store(t, spec, nil)}}.Inspect()
		dockerspec.HideImpliedZone(shown.Config.Labels, spec, func() string { return cmp.Or(opt.Zone, "default") })
		wantAsPosted(t, posted, container.CreateRequest{Config: shown.Config, HostConfig: shown.HostConfig}, added)
		if !maps.Equal(shown.Config.Volumes, posted.Volumes) {
			t.Fatalf("Volumes = %v, want %v", shown.Config.Volumes, posted.Volumes)
		}
	})
}
