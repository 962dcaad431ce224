package servicespec_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/servicespec"
)

const digest = "@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

// registry knows the digest of every image except "local". It fails for the image "broken".
type registry struct{}

var errBroken = errors.New("the call failed")

func (registry) ResolveImage(_ context.Context, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	switch r.Image {
	case "local":
		return &api.ResolveImageReply{Image: r.Image, Warning: "it cannot be reached"}, nil
	case "broken":
		return nil, errBroken
	}
	return &api.ResolveImageReply{Image: r.Image + digest, Platforms: []string{"linux/amd64"}}, nil
}

// nodes is a NodeLister. A nil entry stands for a failure of the listing.
type nodes []*api.Node

func (all nodes) NodesOf(context.Context, string) iter.Seq2[*api.Node, error] {
	return func(yield func(*api.Node, error) bool) {
		for _, n := range all {
			var err error
			if n == nil {
				err = errBroken
			}
			if !yield(n, err) {
				return
			}
		}
	}
}

func node(trouble string, availability api.Availability) *api.Node {
	return &api.Node{Hostname: "w1", Availability: availability, Description: &api.NodeDescription{Network: &api.NetworkReport{Trouble: trouble}}}
}

// parse reads a spec in protobuf's text format. It returns nil for "".
func parse(t *testing.T, text string) *api.ServiceSpec {
	t.Helper()
	if text == "" {
		return nil
	}
	spec := &api.ServiceSpec{}
	if err := prototext.Unmarshal([]byte(text), spec); err != nil {
		t.Fatalf("parsing %s: %v", text, err)
	}
	return spec
}

// Complete gives a new service the defaults, and keeps explicit settings.
// An update inherits from the current spec instead of gaining newer defaults.
func TestComplete(t *testing.T) {
	const (
		stored   = `zone:"default" restart:RESTART_ANY stop_grace_ns:10000000000 `
		base     = stored + `resources{} `
		own      = `network{mode:NETWORK_MODE_OWN} `
		host     = `network{mode:NETWORK_MODE_HOST} `
		ordinary = `container{confinement:CONFINEMENT_ORDINARY} `
		pinned   = `image:"nginx` + digest + `" platforms{image:"nginx` + digest + `" names:"linux/amd64"} `
	)
	for _, c := range []struct {
		name                string
		current, spec, want string
	}{
		{"an image", "", `task{image:"nginx"}`, `task{` + pinned + base + own + ordinary + `}`},
		{"a program of the host", "", `task{image:"host"}`, `task{image:"host" ` + base + host + `}`},
		{"explicit settings stay", "", `task{image:"nginx" ` + host + `container{confinement:CONFINEMENT_STRICT}}`,
			`task{` + pinned + base + host + `container{confinement:CONFINEMENT_STRICT}}`},
		{"a port", "", `task{image:"host"} ports{target:80}`,
			`task{image:"host" ` + base + own + `} ports{target:80 protocol:PROTOCOL_TCP mode:PUBLISH_INGRESS}`},
		{"a network", "", `task{image:"host" network{networks{network_name:"a"}}}`,
			`task{image:"host" ` + base + `network{mode:NETWORK_MODE_OWN networks{network_name:"a"}}}`},
		{"a job", "", `mode:SERVICE_MODE_GLOBAL_JOB task{image:"host"}`,
			`mode:SERVICE_MODE_GLOBAL_JOB task{image:"host" ` + strings.Replace(base, "RESTART_ANY", "RESTART_ON_FAILURE", 1) + host + `}`},
		{"files under ordinary confinement", "", `task{image:"nginx" secrets{secret_name:"s"} configs{secret_name:"c"}}`,
			`task{` + pinned + base + own + ordinary + `secrets{secret_name:"s" target:"s" mode:0444} configs{secret_name:"c" target:"/c" mode:0444}}`},
		{"files under strict confinement", "", `task{image:"host" secrets{secret_name:"s" on_change:ON_CHANGE_RESTART} secrets{secret_id:"x" on_change:ON_CHANGE_SIGNAL signal:"hup"}}`,
			`task{image:"host" ` + base + host + `secrets{secret_name:"s" target:"s" mode:0400} secrets{secret_id:"x" mode:0400 on_change:ON_CHANGE_SIGNAL signal:"SIGHUP"}}`},
		{"spellings", "", `mode:SERVICE_MODE_REPLICATED update{parallelism:1 order:UPDATE_ORDER_STOP_FIRST} rollback{failure_action:FAILURE_ACTION_PAUSE} placement{affinities:"service == db"}
			task{image:"host" constraints:"node.role == Worker" constraints:"nonsense"}`,
			`rollback{} placement{affinities:"service==db"} task{image:"host" ` + base + host + `constraints:"node.role==worker" constraints:"nonsense"}`},

		{"an update of an old service", `task{image:"nginx" ` + stored + `}`, `task{image:"nginx"}`, `task{` + pinned + stored + `}`},
		{"an update that publishes a port of an old service", `task{image:"host" ` + stored + `}`, `task{image:"host"} ports{target:80}`,
			`task{image:"host" ` + stored + own + `} ports{target:80 protocol:PROTOCOL_TCP mode:PUBLISH_INGRESS}`},
		{"an update keeps zone, confinement and platforms", `task{` + pinned + `zone:"pci" ` + own + ordinary + `}`, `task{image:"nginx` + digest + `"}`,
			`task{` + pinned + strings.Replace(stored, "default", "pci", 1) + own + ordinary + `}`},
		{"an update from the host to an image stays strict", `task{image:"host" ` + base + host + `}`, `task{image:"nginx" ` + host + `}`, `task{` + pinned + base + host + `}`},
		{"an update from an image to the host becomes strict", `task{` + pinned + base + own + ordinary + `}`, `task{image:"host" ` + own + `}`, `task{image:"host" ` + base + own + `}`},
		{"an update drops the platforms of the old image", `task{` + pinned + base + own + `}`, `task{image:"host" platforms{image:"nginx" names:"linux/amd64"} ` + own + `}`,
			`task{image:"host" ` + base + own + `}`},
	} {
		got, warnings, err := servicespec.Complete(t.Context(), parse(t, c.spec), servicespec.Options{Current: parse(t, c.current), Images: registry{}})
		want := parse(t, c.want)
		if c.current == "" {
			want.Task.Edition = warden.FirstEdition
		}
		if err != nil || len(warnings) > 0 || !proto.Equal(got, want) {
			t.Errorf("%s: Complete(%s) = %v, %v, %v\nwant %v", c.name, c.spec, got, warnings, err, want)
		}
	}
}

func TestEdition(t *testing.T) {
	const first = warden.FirstEdition
	for _, c := range []struct {
		current, spec string
		want          uint32
	}{
		{"", `task{}`, first}, {`task{}`, `task{}`, 0}, {`task{edition:6}`, `task{}`, first}, {`task{}`, `task{edition:6}`, first},
	} {
		got, _, err := servicespec.Complete(t.Context(), parse(t, c.spec), servicespec.Options{Current: parse(t, c.current)})
		if err != nil || got.Task.Edition != c.want {
			t.Errorf("Complete(%s) after %q = %v, %v, want edition %d", c.spec, c.current, got, err, c.want)
		}
	}
}

// The default target of a reference by ID is the secret's name, which only the manager knows.
func TestNamesMayBeIDs(t *testing.T) {
	got, _, err := servicespec.Complete(t.Context(), parse(t, `task{image:"host" secrets{secret_name:"0a1b"}}`), servicespec.Options{NamesMayBeIDs: true})
	if err != nil || got.Task.Secrets[0].Target != "" {
		t.Errorf("Complete() = %v, %v, want no target", got, err)
	}
}

func TestRegistryFails(t *testing.T) {
	opt := servicespec.Options{Images: registry{}}
	got, warnings, err := servicespec.Complete(t.Context(), parse(t, `task{image:"local"}`), opt)
	if err != nil || got.Task.Image != "local" || len(warnings) != 1 || warnings[0].Class != servicespec.WarnNoDigest {
		t.Errorf("Complete(local) = %v, %v, %v, want the unchanged image and a warning", got, warnings, err)
	}
	if _, _, err := servicespec.Complete(t.Context(), parse(t, `task{image:"broken"}`), opt); !errors.Is(err, errBroken) {
		t.Errorf("Complete(broken) = %v, want %v", err, errBroken)
	}
}

func TestSpecWithoutTask(t *testing.T) {
	for _, spec := range []*api.ServiceSpec{nil, {Name: "web"}} {
		if _, _, err := servicespec.Complete(t.Context(), spec, servicespec.Options{}); warden.CodeOf(err) != warden.CodeInvalid {
			t.Errorf("Complete(%v) = %v, want %s", spec, err, warden.CodeInvalid)
		}
	}
}

// A new image falls back to the engine's bridge only if it asks for no network feature, and every
// active node reports trouble with networks.
func TestEngineBridge(t *testing.T) {
	const active, drained = api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_DRAIN
	const image = `task{image:"nginx" zone:"pci"}`
	troubled, starting := node("this host has no /dev/net/tun", active), node("", active)
	for _, c := range []struct {
		current, spec string
		nodes         nodes
		why           string // "" if the service must get a network
	}{
		{"", image, nodes{troubled, node("", drained)}, "no node of zone pci can connect tasks to networks (w1: this host has no /dev/net/tun), so"},
		{"", image, nodes{troubled, starting}, ""},
		{"", image, nodes{{Hostname: "just-joined", Availability: active}}, ""},
		{"", image, nodes{{Hostname: "never-connected", Availability: active}, troubled}, "no node of zone pci can connect tasks to networks (w1: this"},
		{"", image, nodes{node("", drained)}, ""},
		{"", image, nodes{troubled, nil}, ""},
		{"", image, nodes{}, ""},
		{"", image + ` ports{target:80}`, nodes{troubled}, ""},
		{"", image + ` endpoint_mode:ENDPOINT_MODE_DNSRR`, nodes{troubled}, ""},
		{"", `task{image:"nginx" network{mode:NETWORK_MODE_OWN}}`, nodes{troubled}, ""},
		{`task{network{mode:NETWORK_MODE_OWN}}`, image, nodes{troubled}, ""},
	} {
		got, warnings, err := servicespec.Complete(t.Context(), parse(t, c.spec), servicespec.Options{Current: parse(t, c.current), Nodes: c.nodes})
		warned := slices.ContainsFunc(warnings, func(w warden.Reason) bool {
			return w.Class == servicespec.WarnEngineBridge && strings.HasPrefix(w.Text, c.why)
		})
		if bridge := c.why != ""; err != nil || warned != bridge || (got.Task.Network == nil) != bridge {
			t.Errorf("Complete(%s) with nodes %v = %v, %v, %v, want the warning %q", c.spec, c.nodes, got, warnings, err, c.why)
		}
	}
}

// A service neither gets nor keeps a bridge on which no task can start.
func TestBridgeThatNoNodeHas(t *testing.T) {
	const active, drained = api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_DRAIN
	const image, file, taken = `task{image:"nginx"}`, `task{image:"oci:/images/web"}`, "the port is taken"
	engine, bare := node(taken, active), node(taken, active)
	bare.Description.Abilities = []*api.Ability{{Kind: warden.KindImage, LacksBridge: true}}
	for _, c := range []struct {
		current, spec string
		nodes         nodes
		wantOwn       bool
	}{
		{"", image, nodes{bare}, true},
		{"", image, nodes{bare, node(taken, drained)}, true},
		{"", image, nodes{bare, engine}, false},
		{"", file, nodes{engine}, true},
		{image, image, nodes{bare}, true},
		{file, file, nodes{engine}, true},
		{image, image, nodes{bare, node("", drained)}, false},
		{image, image, nodes{bare, nil}, false},
		{image, image, nodes{}, false},
		{`task{image:"host"}`, `task{image:"host"}`, nodes{bare}, false},
	} {
		opt := servicespec.Options{Current: parse(t, c.current), Nodes: c.nodes}
		if got, _, err := servicespec.Complete(t.Context(), parse(t, c.spec), opt); err != nil || got.Task.OwnNetwork() != c.wantOwn {
			t.Errorf("Complete(%s) after %q with nodes %v = %v, %v, want its own network: %t", c.spec, c.current, c.nodes, got, err, c.wantOwn)
		}
	}
}

// Only a new service gets early peers, and only outside guarded zones.
func TestEarlyPeers(t *testing.T) {
	spec := parse(t, `task{image:"host"}`)
	for _, c := range []struct {
		opt  servicespec.Options
		want bool
	}{
		{servicespec.Options{EarlyPeers: true}, true},
		{servicespec.Options{EarlyPeers: true, Guarded: true}, false},
		{servicespec.Options{EarlyPeers: true, Current: spec}, false},
		{servicespec.Options{}, false},
	} {
		if got, _, err := servicespec.Complete(t.Context(), spec, c.opt); err != nil || got.EarlyPeers != c.want {
			t.Errorf("Complete(%+v) = %v, %v, want early peers: %t", c.opt, got, err, c.want)
		}
	}
}
