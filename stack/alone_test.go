package stack

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/stack/compose"
)

// ofTheCluster reports whether a problem of a plan depends on the cluster's zones, nodes or
// objects. The warning about a suspended job is such a problem: it appears only if the job was not
// already suspended.
func ofTheCluster(p Problem) bool {
	return slices.Contains([]warden.Code{warden.CodeNotFound, warden.CodeDenied, warden.CodeWrongZone}, p.Code) ||
		p.Warning && (strings.Contains(p.Text, "there is no service") || strings.Contains(p.Text, "is suspended"))
}

var aboutWriters = regexp.MustCompile(`two writers|is exclusive|the lease of`)

// agree checks that `stack config` and the first deploy judge the files alike, and that the output
// of `stack config` plans the same objects. It reports whether the files are accepted.
func (w *world) agree(t interface{ Errorf(string, ...any) }, opt compose.Options) bool {
	plan := func(opt compose.Options) (*compose.Stack, []Problem, *Plan) {
		s, problems := compose.Load(w.t.Context(), opt)
		if s == nil {
			return nil, nil, nil
		}
		p, err := NewPlan(w.t.Context(), w.client, s, problems, Options{Resolve: ResolveNever})
		if err != nil {
			w.t.Fatalf("NewPlan() = %v", err)
		}
		return s, Check(w.t.Context(), s, problems), p
	}
	s, alone, deploy := plan(opt)
	if s == nil {
		return false
	}
	// The managers name each faulty field of an object, and Check names at least the object.
	summary := func(all []Problem) (refused, warnings []string) {
		for _, p := range all {
			// The managers count the writers of a refused service without its refused parts.
			if p.Warning && Errors(deploy.Problems) > 0 && aboutWriters.MatchString(p.Text) {
				continue
			}
			if parts := strings.Split(p.Key, "."); p.Warning {
				warnings = append(warnings, fmt.Sprint(p.Line, p.Text))
			} else {
				refused = append(refused, strings.Join(parts[:min(2, len(parts))], "."))
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(refused))), warnings
	}
	ofFile := slices.DeleteFunc(slices.Clone(deploy.Problems), ofTheCluster)
	got, gotWarnings := summary(alone)
	want, wantWarnings := summary(ofFile)
	// A refusal that depends on the cluster may hide another one from the managers.
	if Errors(ofFile) == Errors(deploy.Problems) && (len(got) == 0) != (len(want) == 0) ||
		slices.ContainsFunc(want, func(o string) bool { return !slices.Contains(got, o) }) || !slices.Equal(gotWarnings, wantWarnings) {
		t.Errorf("Check() =\n%s\nbut NewPlan() has\n%s", problemsOf(&Plan{Problems: alone}), problemsOf(deploy))
	}
	if len(got) > 0 {
		return false
	}
	text, err := s.YAML()
	if err != nil {
		w.t.Fatal(err)
	}
	opt.Files = []string{w.write("config.yml", string(text))}
	_, again, other := plan(opt)
	if other == nil || Errors(again) > 0 || !maps.EqualFunc(deploy.requests(), other.requests(), proto.Equal) {
		t.Errorf("the output of stack config gives other objects, or the problems %v:\n%s", again, text)
	}
	return true
}

// requests returns what the plan would create, by kind and name.
func (p *Plan) requests() map[key]proto.Message {
	all := map[key]proto.Message{}
	for _, n := range p.networks {
		all[key{n.Kind, n.Name}] = n.request
	}
	for _, f := range p.files {
		all[key{f.Kind, f.Name}] = f.request
	}
	for _, s := range p.services {
		all[key{s.Kind, s.Name}] = s.spec
	}
	return all
}

func TestConfigAndDeployAgreeOnTheTestFiles(t *testing.T) {
	w := newWorld(t)
	paths, _ := filepath.Glob("compose/testdata/*/*.txt")
	if len(paths) == 0 {
		t.Fatal("there are no test files")
	}
	for _, path := range paths {
		t.Run(path, func(t *testing.T) {
			archive, err := txtar.ParseFile(path)
			dir, opt := t.TempDir(), compose.Options{Name: "shop"}
			if err != nil || txtar.Write(archive, dir) != nil {
				t.Fatal("unpacking the files failed:", err)
			}
			for _, file := range archive.Files {
				if file.Name == "environ" {
					opt.Environ = strings.Split(strings.TrimSpace(string(file.Data)), "\n")
				} else if numbered, _ := filepath.Match("[0-9].yml", filepath.Base(file.Name)); numbered {
					opt.Files = append(opt.Files, filepath.Join(dir, file.Name))
				}
			}
			w.agree(t, opt)
		})
	}
	// The test also checks the stack files of other projects, if their folder exists. One file
	// stands in for all files that they name.
	named := regexp.MustCompile(`(?m)^(\s+(?:file:|env_file ?:(?:\s+-)?) +)[^\s\[].*(\n\s+- .*env.*)*`)
	w.write("stand-in", "KEY=value\n")
	filepath.WalkDir("../../shared/stacks", func(path string, _ fs.DirEntry, _ error) error {
		if data, err := os.ReadFile(path); err == nil && (filepath.Ext(path) == ".yml" || filepath.Ext(path) == ".yaml") {
			vars, _ := os.ReadFile(path + ".vars")
			opt := compose.Options{Name: "shop", Environ: strings.Split(string(vars), "\n"),
				Files: []string{w.write("stack.yml", named.ReplaceAllString(string(data), "${1}stand-in"))}}
			t.Run(path, func(t *testing.T) { w.agree(t, opt) })
		}
		return nil
	})
}

// settings has values for the keys of a service. Many are refused, alone or together with others.
var settings = map[string][]string{
	"image":   {"registry.test/a", "registry.test/a:${TAG:-1}", "registry.test/b:2", "registry.test/c", "host"},
	"command": {"sleep 9", `[echo, "$$HOME", "a b"]`, "sh -c “true”", `"echo 'a"`},
	"ports": {`["80"]`, `["8000-8002:80"]`, `["8000:80", "8000:81"]`, `[{target: 80, published: 8000-8005}]`, `["80/sctp"]`,
		fmt.Sprintf(`["%d:53/udp"]`, warden.PassPort), `[{target: 80, published: "7000-7001", mode: host}, {target: 80}]`},
	"tmpfs":       {`"/t:uid=1009,gid=1009,mode=755"`, "/t:exec", "/run/secrets", "/t:uid=4294967295"},
	"volumes":     {`["data:/data"]`, `["data:/t"]`, `["data:/etc"]`, `[{type: tmpfs, target: /m, tmpfs: {size: 1m, mode: 0700}}]`},
	"environment": {`{A: "1.10", B: "$$x"}`, `["A B=1"]`, `{A: "{{.Nothing}}"}`, `{A: "{{.Task.Slot}}"}`, `{"${A}": “b”}`},
	"secrets": {"[key]", "[empty]", "[{source: key, x-warden: {version: 1, signal: HUP}}]", "[key, {source: mark, target: key}]",
		"[mark]"},
	"configs":     {"[site]", "[{source: site, target: /data/a}]", "[{source: site, target: /proc/a}]"},
	"networks":    {"[inner]", "{default: {aliases: [tasks.a]}}", "{default: {aliases: [db]}}", "[default, inner]"},
	"healthcheck": {`{test: "true", interval: 1ns}`, `{test: [CMD, "true"]}`},
	"hostname":    {"a_b c", `"{{.Service.Name}}"`},
	"deploy": {"{update_config: {order: start-first}}", "{endpoint_mode: dnsrr}", "{mode: global, replicas: 2}", "{replicas: 0}",
		"{resources: {limits: {memory: 8m}, reservations: {memory: 9m}}}", "{placement: {constraints: [a]}}", "{labels: {a: b}}",
		"{mode: replicated-job, restart_policy: {condition: any}}", "{replicas: 2}"},
	"x-warden": {"{host_program: true}", "{schedule: never}", `{schedule: "@daily", time_zone: Mars}`, "{every: 1d}", "{every: 1ns}",
		"{affinities: [service==b], anti_affinities: [service==b]}", "{identity_dns: [a b]}", "{identity: true}", "{confinement: strict}",
		"{exclusive: true}", "{exclusive_lease: 20s}", "{exclusive_lease: 2s}", "{shared_writes: true}"},
}

func TestConfigAndDeployAgreeOnDrawnFiles(t *testing.T) {
	w, accepted := newWorld(t), map[bool]int{}
	w.write("key", "sesame")
	w.write("mark", "\ufeffsesame")
	keys := slices.Sorted(maps.Keys(settings))
	rapid.Check(t, func(t *rapid.T) {
		for range 6 {
			text, rest := rapid.SampledFrom([]string{"name: app\n", ""}).Draw(t, "name")+"services:\n", ""
			for _, name := range []string{"a", "b"}[:rapid.IntRange(1, 2).Draw(t, "services")] {
				text += "  " + name + ":\n"
				drawn := rapid.SliceOfNDistinct(rapid.SampledFrom(keys), 0, 3, rapid.ID).Draw(t, "keys")
				for _, key := range slices.Compact(slices.Sorted(slices.Values(append(drawn, "image")))) {
					text += "    " + key + ": " + rapid.SampledFrom(settings[key]).Draw(t, key) + "\n"
				}
			}
			if strings.Contains(text, "[empty]") {
				rest = ", empty: {file: " + os.DevNull + "}"
			}
			w.write("site", rapid.SampledFrom([]string{"a", "{{.Service.Name}}", "b", "c", "{{"}).Draw(t, "site"))
			network := rapid.SampledFrom([]string{"", "", "", "name: none", "ipam: {config: [{subnet: 8.8.0.0/16}]}",
				"ipam: {config: [{subnet: 172.20.0.0/31}]}", "ipam: {config: [{subnet: 172.20.0.0/24}]}", "driver: macvlan"}).Draw(t, "network")
			text += "networks: {inner: {internal: true}, default: {" + network + "}}\n" +
				"volumes: {data: {}}\nconfigs: {site: {file: site, template_driver: golang}}\n" +
				"secrets: {key: {file: key}, mark: {file: mark}" + rest + "}\n"
			t.Log(text)
			accepted[w.agree(t, compose.Options{Name: "app", Files: []string{w.write("stack.yml", text)}})]++
		}
	})
	if accepted[true] == 0 || accepted[false] == 0 {
		t.Errorf("the drawn files were accepted as often as %v, want both verdicts", accepted)
	}
}

// Each file has one fault, which the managers find without their state.
func TestConfigRefusesWhatEveryClusterRefuses(t *testing.T) {
	w := newWorld(t)
	w.write("key", "sesame")
	w.write("large", strings.Repeat("x", warden.SecretBytesMax))
	w.write("site", `{{secret "key"}}`)
	service := func(name, keys string) string { return name + ": {image: registry.test/a, " + keys + "}" }
	file := func(rest string, services ...string) string {
		return "name: app\nservices: {" + strings.Join(services, ", ") + "}\n" + rest + "\n"
	}
	numbered := func(n int, format string) string {
		var all []string
		for i := range n {
			all = append(all, fmt.Sprintf(format, i))
		}
		return strings.Join(all, ", ")
	}
	const (
		template = "configs: {site: {file: site, template_driver: golang}}\n"
		job      = "deploy: {mode: replicated-job}, "
		maker    = job + "x-warden: {makes: [made]}, "
		inPCI    = "x-warden: {zone: pci}, "
		closed   = "x-warden: {zones: [default]}"
	)
	subnet := func(prefix string) string { return "{ipam: {config: [{subnet: " + prefix + "}]}}" }
	aliases := func(name, alias string) string { return service(name, "networks: {default: {aliases: ["+alias+"]}}") }
	var eight []string
	for i := range 8 {
		eight = append(eight, service(fmt.Sprint("s", i), ""))
	}
	ranged := func(name, more string) string {
		return service(name, "ports: [{target: 80, published: 8000-8001"+more+"}]")
	}
	fixed := func(name string) string { return service(name, "ports: ['8000:80']") }
	many, long := warden.TaskSecretsMax/warden.SecretBytesMax+1, strings.Repeat("x", 4000)
	for _, c := range []struct{ file, want string }{
		{file(template, service("a", "configs: [site]")), "the service has no secret with this target"},
		{file(template+"secrets: {key: {file: key}}", service("a", "configs: [site], secrets: [key]")), ""},
		// Only nodes read it.
		{file("secrets: {site: {file: site, template_driver: golang}}", service("a", "secrets: [site]")), ""},
		{file("secrets: {made: {}}", service("a", maker+"tmpfs: /run/next")), "the values that the job makes"},
		{file("secrets: {made: {}}", service("a", maker+"tmpfs: /var/run/next")), "the task needs /run/next"},
		{file("secrets: {made: {}, key: {file: key}}", service("a", maker+"secrets: [{source: key, target: /run/next/a}]")), "the job makes"},
		{file("secrets: {made: {}, key: {file: key}}", service("a", maker+"secrets: [{source: key, target: made}]")), "target"},
		{file("", service("a", "environment: {"+numbered(130, "E%d: "+long)+"}")), "the task spec has"},
		{file("secrets: {"+numbered(many, "s%d: {file: large}")+"}", service("a", "secrets: ["+numbered(many, "s%d")+"]")), "bytes together"},

		{file("secrets: {key: {file: key, name: a b}}"), `"a b"`},
		{file("configs: {key: {file: key, labels: {a: " + long + long + "}}}"), "label"},
		{file("configs: {key: {content: " + strings.Repeat("x", warden.ConfigBytesMax+1) + "}}"), "the value has"},
		{file("configs: {key: {file: key, x-warden: {zones: [" + numbered(warden.ZonesMax+1, "z%d") + "]}}}"), "the limit is"},
		{file("networks: {default: {name: a b}}", service("a", "")), `"a b"`},
		{file("networks: {default: {labels: {a: "+long+long+"}}}", service("a", "")), "label"},
		{file("networks: {default: {driver_opts: {encrypted: "+long+long+"}}}", service("a", "")), "options"},

		{file("secrets: {key: {file: key}, KEY: {file: key}}"), "more than case"},
		{file("networks: {n: {}, N: {}}", service("a", "networks: [n, N]")), "more than case"},
		{file("networks: {n: {}}", service("a", "networks: [n]"), service("A", "")), "more than case"},
		{file("secrets: {key: {file: key}}\nconfigs: {KEY: {file: key}}"), ""},
		{file("networks: {m: "+subnet("172.20.0.0/16")+", n: "+subnet("172.20.1.0/24")+"}", service("a", "networks: [m, n]")), "overlaps"},
		{file("networks: {default: "+subnet("172.20.0.0/29")+"}", eight...), "7 addresses for 8 services"},
		{file("networks: {default: "+subnet("172.20.0.8/29")+"}", eight...), ""},
		{file("", ranged("a", ""), ranged("b", "")), ""},
		{file("", ranged("a", ""), ranged("b", ""), ranged("c", ", protocol: udp")), ""},
		{file("", ranged("a", ""), ranged("b", ""), ranged("c", "")), "none of the ports 8000-8001"},
		{file("", ranged("a", ", mode: host"), ranged("b", ", mode: host"), ranged("c", ", mode: host")), "none of the ports"},
		{file("", fixed("a"), ranged("b", "")), ""},
		{file("", ranged("a", ""), fixed("b")), ""}, // b is deployed first.
		{file("", service("a", "ports: ['9000:90', {target: 80, published: 8000-8001}]"),
			service("b", "ports: ['8000:80', {target: 90, published: 9000-9001}]")), "gets it from its range"},
		{file("", aliases("a", "app_b"), service("b", "")), "is taken in network"},
		{file("", service("a", ""), aliases("b", "APP_a")), "is taken in network"},
		{file("", aliases("a", "db"), aliases("b", "DB")), "is taken in network"},
		{file("", aliases("a", "db, app_a"), aliases("b", "db")), ""},
		{file("secrets: {key: {file: key, "+closed+"}}", service("a", inPCI+"secrets: [key]")), "zone"},
		{file("networks: {default: {"+closed+"}}", service("a", inPCI)), "zone"},
		{file("secrets: {made: {x-warden: {zones: [default, pci]}}}", service("a", job+"x-warden: {zone: pci, makes: [made]}")), "limited to that zone"},
	} {
		s, ofFiles := compose.Load(t.Context(), compose.Options{Name: "app", Files: []string{w.write("stack.yml", c.file)}})
		if s == nil {
			t.Fatalf("Load(%.400s) = nil, %v", c.file, ofFiles)
		}
		alone := Check(t.Context(), s, ofFiles)
		deploy, err := NewPlan(t.Context(), w.client, s, ofFiles, Options{Resolve: ResolveNever})
		if err != nil {
			t.Fatal(err)
		}
		got, refused := problemsOf(&Plan{Problems: alone}), c.want != ""
		if (Errors(alone) > 0) != refused || (Errors(deploy.Problems) > 0) != refused || !strings.Contains(got, c.want) {
			t.Errorf("Check(%.400s) =\n%s\nand NewPlan() has\n%s\nwant the refusal %q", c.file, got, problemsOf(deploy), c.want)
		}
	}
}

// A deploy with --zone accepts these files.
func TestConfigLeavesTheZoneOfAServiceOpen(t *testing.T) {
	w := newWorld(t)
	const file = `services:
  a: {image: registry.test/a, secrets: [made, key]}
  job: {image: registry.test/a, deploy: {mode: replicated-job}, x-warden: {zone: pci, makes: [made]}}
secrets: {made: {}, key: {x-warden: {generate: true, zones: [pci]}}}
`
	s, ofFiles := compose.Load(t.Context(), compose.Options{Name: "app", Files: []string{w.write("stack.yml", file)}})
	if got := Check(t.Context(), s, ofFiles); Errors(got) > 0 {
		t.Errorf("Check() = %v, want no error", got)
	}
	same(t, "the problems", problemsOf(w.plan(file, Options{Zone: "pci"})), "")
}

func TestARangeGivesOnePortThatStays(t *testing.T) {
	w := newWorld(t)
	deploy := func(ports, tmpfs string, want ...uint32) {
		t.Helper()
		w.deploy("name: app\nservices:\n  a: {image: registry.test/a, ports: ["+ports+"], tmpfs: \"/t:"+tmpfs+"\"}\n", Options{})
		var got []uint32
		for _, p := range w.service("a").Ports {
			got = append(got, p.Published)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("the ports for %s = %v, want %v", ports, got, want)
		}
	}
	const ranged = `{target: 80, published: "8081-8083"}`
	deploy(ranged+`, "8081:81"`, "uid=1009,gid=1010", 8081, 8082)
	if m := w.service("a").Spec.Task.Mounts[0]; m.TmpfsUid != 1009 || m.TmpfsGid != 1010 {
		t.Errorf("the mount = %v, want the owner 1009:1010", m)
	}
	deploy(ranged, "uid=7", 8082)
	if m := w.service("a").Spec.Task.Mounts[0]; m.TmpfsUid != 7 || m.TmpfsGid != 0 {
		t.Errorf("the mount = %v, want the owner 7:0", m)
	}
	version := w.service("a").Meta.Version
	if deploy(ranged, "uid=7", 8082); w.service("a").Meta.Version != version {
		t.Error("a deploy of the same file has changed the service")
	}
	deploy(`{target: 80, published: "9000-9001"}`, "ro", 9000)
	deploy(`"80"`, "ro", 9000)
	if p := w.service("a").Spec.Ports[0]; p.RangeText() != "" {
		t.Errorf("the port = %v, want no range", p)
	}
	deploy(`"8000-8002:80"`, "ro", 8000, 8001, 8002)

}

func TestARangeLeavesThePortsThatItsStackNames(t *testing.T) {
	w := newWorld(t)
	w.deploy(`name: app
services:
  a: {image: registry.test/a, ports: [{target: 80, published: "8081-8083"}]}
  b: {image: registry.test/b, ports: ["8081:80"]}
`, Options{})
	if got := w.service("a").Ports[0].Published; got != 8082 {
		t.Errorf("the range has got the port %d, want 8082", got)
	}
}

func TestAMountOverTheSecretsWarns(t *testing.T) {
	w := newWorld(t)
	got := problemsOf(w.plan(`services:
  a: {image: registry.test/a, volumes: ["run:/var/run:ro"], secrets: [key]}
volumes: {run: {}}
secrets: {key: {x-warden: {generate: true}}}
`, Options{}))
	if !strings.Contains(got, "[] nodes will probably reject the tasks") {
		t.Errorf("the problems =\n%s\nwant a warning about /var/run", got)
	}
}

func TestAnAffinityToNoServiceWarns(t *testing.T) {
	w := newWorld(t)
	const file = "services:\n  a: {image: registry.test/a, x-warden: {affinities: [service==%s]}}\n"
	w.deploy("services:\n  db: {image: registry.test/db}\n", Options{})
	same(t, "the problems", problemsOf(w.plan(fmt.Sprintf(file, "app_db"), Options{Prune: true})), "")
	same(t, "the problems", problemsOf(w.plan(fmt.Sprintf(file, "app_d"), Options{Prune: true})),
		"2 services.a [] there is no service app_d yet, but service app_a names it in an affinity")
}
