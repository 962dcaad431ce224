package stack

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/store/storetest"
)

const shop = `
services:
  web:
    image: registry.test/web:1
    command: [serve, --password=one]
    environment: {MODE: slow, OLD: x}
    ports: ["8080:80", "81"]
    secrets: [key]
    configs: [{source: site, target: /etc/site}]
    hostname: "{{.Node.Hostname}}"
    healthcheck: {test: "true", interval: 5s}
    deploy:
      replicas: 2
      labels: {tier: front}
      placement: {constraints: ["node.Labels.disk == ssd"]}
      update_config: {order: start-first}
      resources: {limits: {cpus: "0.5", memory: 64M}}
  db:
    image: registry.test/db
    volumes: ["data:/data"]
    deploy: {mode: global}
volumes: {data: {}}
secrets: {key: {file: key}}
configs: {site: {file: site, template_driver: golang}}
`

func newShop(t *testing.T) *world {
	w := newWorld(t)
	w.write("key", "sesame")
	w.write("site", "name={{.Service.Name}}")
	same(t, "the first deploy", w.deploy(shop, Options{}), `
create network app_default [default]
create secret app_key [default]
create config app_site [default]
create service app_db [default]
create service app_web [default]`)
	return w
}

// records returns the stored objects of all kinds that a stack has, with their versions.
func (w *world) records() (text string) {
	for _, kind := range []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_NETWORK, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG} {
		reply, err := w.client.List(w.t.Context(), &api.ListRequest{Kind: kind})
		if err != nil {
			w.t.Fatal(err)
		}
		for _, o := range reply.Objects {
			text += prototext.Format(o)
		}
	}
	return text
}

func TestASecondDeployChangesNothing(t *testing.T) {
	w := newShop(t)
	before := w.records()
	w.before = func(method string, request any) error {
		if r, ok := request.(*api.UpdateSecretRequest); method != "List" && method != "CheckPlan" && !(ok && r.DryRun) {
			t.Errorf("the second deploy calls %s", method)
		}
		return nil
	}
	same(t, "the second deploy", w.deploy(shop, Options{Prune: true}), "")
	same(t, "the records", strings.TrimSpace(w.records()), before)
}

func TestFieldsOfAnUpdate(t *testing.T) {
	w := newShop(t)
	for _, c := range []struct{ old, next, want string }{
		{"replicas: 2", "replicas: 3", "; replicas: 2 -> 3"},
		{"tier: front", "tier: back", `; labels.tier: "front" -> "back"`},
		{"MODE: slow, OLD: x", "MODE: hunter2, NEW: hunter2", " (new tasks); env.MODE: changes; env.NEW: is added; env.OLD: is removed"},
		{"password=one", "password=hunter2", " (new tasks); command: changes"},
		{`test: "true", interval: 5s`, "test: hunter2, interval: 1m", " (new tasks); health.test: changes; health.interval: 5s -> 1m0s"},
		{"8080:80", "8081:80", "; ports: - protocol=tcp,target=80,published=8080,mode=ingress; ports: + protocol=tcp,target=80,published=8081,mode=ingress"},
		{"node.Labels.disk", "node.labels.disk", "; settings without effect: change"},
		{`cpus: "0.5"`, `cpus: "2"`, " (new tasks); resources.limit_cpus: 0.5 -> 2"},
	} {
		changes := slices.DeleteFunc(w.plan(strings.Replace(shop, c.old, c.next, 1), Options{}).Changes(), func(c *Change) bool { return c.Action == Keep })
		if len(changes) != 1 {
			t.Fatalf("with %s, the plan has %d changes, want 1", c.next, len(changes))
		}
		same(t, c.next, describe(changes[0]), "update service app_web"+c.want)
	}
}

func TestAChangedFileBecomesAVersion(t *testing.T) {
	w := newShop(t)
	w.write("key", "sesamo")
	same(t, "the deploy", w.deploy(shop, Options{}), `
update secret app_key; value: changes, and becomes version 2
update service app_web (new tasks); secret app_key: gets version 2`)
	if n := w.service("web").Meta.Version; n != 1 {
		t.Errorf("the service has version %d, want 1: a rotation needs no update", n)
	}
	w.addGuest()
	w.write("key", "sesami")
	same(t, "the problems", problemsOf(w.plan(shop, Options{})), "23 secrets.key.file [] services outside the stack get the new value, too: guest")
}

// A deploy ends the pins of its own services, so it names only those of other services.
func TestADeployNamesThePinsThatItLeaves(t *testing.T) {
	w := newShop(t)
	guest := w.addGuest().Id
	ids := []string{guest, w.service("web").Id}
	for _, id := range ids {
		storetest.Propose(t, w.store, storetest.Advance(w.store.View().Service(id), api.UpdateState_UPDATE_COMPLETED))
	}
	w.write("key", "sesamo")
	w.deploy(shop, Options{})
	for _, id := range ids {
		back := &api.RollBack{ServiceId: id, Expect: w.store.View().Service(id).Meta.Version, Message: "it failed"}
		c := storetest.Command(&api.Operation{Of: &api.Operation_RollBack{RollBack: back}})
		c.Actor = &api.Actor{Kind: "system", Name: "orchestrator"}
		if _, err := w.store.Propose(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	w.write("key", "sesami")
	same(t, "the problems", problemsOf(w.plan(shop, Options{})), "23 secrets.key.file [] service guest keeps secret app_key@1, because an "+
		"automatic rollback has pinned it. To follow the current version again, run `wardenctl service update --secret-add app_key guest`")
}

// addGuest creates a service outside the stack that uses the stack's secret.
func (w *world) addGuest() *api.ChangeReply {
	guest, err := w.client.CreateService(w.t.Context(), &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "guest", Replicas: 1,
		Task: &api.TaskSpec{Image: "host", Secrets: []*api.SecretReference{{SecretName: "app_key"}}}}})
	if err != nil {
		w.t.Fatal(err)
	}
	return guest
}

// The orchestrator replaces tasks whenever the resolved spec changes, so that may happen only once.
func TestTasksAreReplacedOnce(t *testing.T) {
	for name, file := range map[string]string{"two files": shop, "two files and the spec": strings.Replace(shop, "slow", "fast", 1)} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			resolved := func() *api.TaskSpec {
				v := w.store.View()
				return api.Resolve(v.ServiceByName("app_web").Spec.Task, func(id string) uint64 { return v.File(id).CurrentVersion })
			}
			first := resolved()
			w.before = func(method string, _ any) error {
				if api.Changed(resolved(), first) {
					t.Errorf("the tasks are being replaced before the last call, at %s", method)
				}
				return nil
			}
			w.write("key", "new")
			w.write("site", "new")
			w.deploy(file, Options{})
			w.before = nil
			if last := resolved(); last.Secrets[0].Version != 2 || last.Configs[0].Version != 2 || w.service("web").Spec.Task.Secrets[0].Version != 0 {
				t.Errorf("the service is %v, want it to follow the new versions", w.service("web").Spec.Task)
			}
			same(t, "the next deploy", w.deploy(file, Options{}), "")
		})
	}
}

// Whichever call fails, the next deploy ends in the same state as an undisturbed one.
func TestAFailedDeployCanBeRepeated(t *testing.T) {
	next := strings.NewReplacer("slow", "fast", "  db:", "  cache:").Replace(shop)
	for fails, total := 1, 0; total == 0 || fails <= total; fails++ {
		w := newShop(t)
		w.write("key", "new")
		p, calls := w.plan(next, Options{Prune: true}), 0
		w.before = func(string, any) error {
			if calls++; calls == fails {
				return status.Error(codes.Unavailable, "cut")
			}
			return nil
		}
		if failed := p.Apply(t.Context(), func(*Change) {}); len(failed) != 1 {
			t.Fatalf("Apply() with call %d cut = %v, want one error", fails, failed)
		}
		w.before, total = nil, 5 // the removal, the pins, the rotation and two services
		w.deploy(next, Options{Prune: true})
		web := w.service("web").Spec.Task
		if w.service("db") != nil || w.service("cache") == nil || !slices.Contains(web.Env, "MODE=fast") || web.Secrets[0].Version != 0 || w.store.View().File(web.Secrets[0].SecretId).CurrentVersion != 2 {
			t.Errorf("after call %d was cut, the second deploy leaves\n%s", fails, w.records())
		}
	}
}

func TestAllProblemsComeAtOnce(t *testing.T) {
	w := newWorld(t)
	w.write("value", "x")
	if _, err := w.client.CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "app_taken", Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	if _, err := w.client.CreateService(t.Context(), &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "app_other", Labels: map[string]string{dockerspec.StackLabel: "rival"}, Task: &api.TaskSpec{Image: "host"}}}); err != nil {
		t.Fatal(err)
	}
	before := w.records()
	p := w.plan(`services:
  a:
    image: registry.test/a
    ports: ["80:80"]
    cap_add: [NET_ADMIN]
    volumes:
      - /srv/one:/one
      - /srv/two:/two
    secrets: [taken, absent, unread]
    networks: [outside]
  b:
    image: registry.test/b
    privileged: true
    ports:
      - "81:81"
      - "80:80"
    logging: {driver: syslog}
    deploy: {placement: {constraints: [nonsense]}}
  other:
    image: registry.test/c
secrets:
  taken: {file: value}
  absent: {external: true}
  unread: {file: nowhere}
networks:
  outside: {external: true}
`, Options{})
	var got []string
	for _, problem := range p.Problems {
		if got = append(got, fmt.Sprint(problem.Line, " ", problem.Code)); problem.Hint == "" || problem.File == "" {
			t.Errorf("the problem %+v lacks a hint or a file", problem)
		}
	}
	want := "5 wrong-zone, 7 wrong-zone, 8 wrong-zone, 13 invalid, 16 in-use, 17 invalid, 18 invalid, 19 exists, 22 exists, 23 not-found, 24 invalid, 26 not-found"
	if strings.Join(got, ", ") != want {
		t.Errorf("the problems are\n%s\nwant %s", problemsOf(p), want)
	}
	if failed := p.Apply(t.Context(), func(*Change) {}); len(failed) == 0 || w.records() != before {
		t.Errorf("Apply() = %v, want an error and no change", failed)
	}
}

// --zone places new services that name no zone, and networks and secrets get the zones of their
// users. A later deploy neither moves a service nor changes a network.
func TestZones(t *testing.T) {
	w := newWorld(t)
	w.write("value", "x")
	file := `
services:
  pay: {image: registry.test/a, secrets: [card, both]}
  web: {image: registry.test/a, secrets: [both], deploy: {labels: {warden.zone: default}}}
secrets: {card: {file: value}, both: {file: value}}
`
	if got := problemsOf(w.plan(file, Options{Zone: "pci"})); !strings.Contains(got, "secret app_both is open to the zones default, pci") {
		t.Errorf("the problems are\n%s\nwant a warning about the shared secret", got)
	}
	same(t, "the deploy", w.deploy(file, Options{Zone: "pci"}), `
create network app_default [default pci]
create secret app_both [default pci]
create secret app_card [pci]
create service app_pay [pci]
create service app_web [default]`)
	same(t, "a deploy without the zone", w.deploy(file, Options{}), "")
	same(t, "the problems with another zone", problemsOf(w.plan(file, Options{Zone: "default"})), "3 services.pay [wrong-zone] the service exists in zone pci, and --zone default does not move it")
	same(t, "the problems of an internal network", problemsOf(w.plan(file+"networks: {default: {internal: true}}", Options{})),
		"6 networks.default.internal [invalid] network app_default exists with `internal: false`, and a network cannot be changed")
	const mtu = "networks: {default: {driver_opts: {com.docker.network.driver.mtu: 1300}}}"
	if got := problemsOf(w.plan(file+mtu, Options{})); !strings.Contains(got, "exists with another MTU") {
		t.Errorf("the problems are\n%s\nwant a warning about the MTU", got)
	}
}

// Anybody who deploys in some zone can create a secret with the stack's name and label there.
func TestANewValueStaysInTheZonesOfTheFiles(t *testing.T) {
	w := newWorld(t)
	w.write("key", "sesame")
	if _, err := w.client.CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "app_key", Data: []byte("x"), Zones: []string{"default"},
		Labels: map[string]string{dockerspec.StackLabel: "app"}}); err != nil {
		t.Fatal(err)
	}
	const services = "services: {a: {image: registry.test/a, x-warden: {zone: pci}}}\n"
	same(t, "the problems", problemsOf(w.plan(services+"secrets: {key: {file: key}}", Options{})),
		"2 secrets.key [wrong-zone] secret app_key is open to zone default, where the files have no service, so it does not get the new value")
	same(t, "the problems if the file names the zone", problemsOf(w.plan(services+"secrets: {key: {file: key, x-warden: {zones: [default]}}}", Options{})), "")
}

func TestPruneNeedsAService(t *testing.T) {
	w := newShop(t)
	p := w.plan("services:\n", Options{Prune: true})
	if Errors(p.Problems) != 1 || len(p.Changes()) > 0 {
		t.Errorf("the plan has %d changes and the problems\n%s\nwant no change and one error", len(p.Changes()), problemsOf(p))
	}
}

func TestPruneKeepsAServiceWhoseProfileIsOff(t *testing.T) {
	w := newWorld(t)
	w.deploy("services: {a: {image: registry.test/a}, b: {image: registry.test/a}, c: {image: registry.test/a}}", Options{})
	same(t, "the deploy", w.deploy("services: {a: {image: registry.test/a}, b: {image: registry.test/a, profiles: [debug]}}", Options{Prune: true}), "remove service app_c")
}

func TestARefusalQuotesTheVariable(t *testing.T) {
	w := newWorld(t)
	for _, key := range []string{`hostname: "${PASSWORD}"`, `logging: {driver: "${PASSWORD}"}`, `deploy: {placement: {constraints: ["${PASSWORD}"]}}`} {
		if got := problemsOf(w.plan("services: {a: {image: registry.test/a, "+key+"}}", Options{})); strings.Contains(got, "hunter") || !strings.Contains(got, `"${PASSWORD}"`) {
			t.Errorf("the problems of %s are\n%s\nwant the variable's name in place of its value", key, got)
		}
	}
}

// The resolve mode decides whether a deploy asks the registry, once for both services. An unchanged
// image keeps its digest unless the registry is asked and gives another.
func TestImages(t *testing.T) {
	w := newWorld(t)
	for i, c := range []struct {
		image    string
		mode     Resolve
		registry string // its digest
		asked    int
		want     string
	}{
		{"web", ResolveChanged, "a", 1, "web:latest@sha256:a"},
		{"web", ResolveChanged, "b", 0, "web:latest@sha256:a"},
		{"docker.io/library/web:latest", ResolveNever, "b", 0, "web:latest@sha256:a"},
		{"web", ResolveAlways, "", 1, "web:latest@sha256:a"},
		{"web", ResolveAlways, "b", 1, "web:latest@sha256:b"},
		{"web:2", ResolveChanged, "c", 1, "web:2@sha256:c"},
		{"web:3", ResolveNever, "d", 0, "web:3"},
		{"web:4", ResolveAlways, "", 1, "web:4"},
	} {
		w.digest, w.asked = c.registry, 0
		w.deploy(fmt.Sprintf("services: {a: {image: %q}, b: {image: %[1]q}}", c.image), Options{Resolve: c.mode})
		if got := w.service("b").Spec.Task.Image; got[:min(len(got), len(c.want))] != c.want || strings.Contains(got, "@") != strings.Contains(c.want, "@") || w.asked != c.asked {
			t.Errorf("deploy %d has the image %s after %d questions, want %s after %d", i, got, w.asked, c.want, c.asked)
		}
	}
}

func TestPortsChangeHands(t *testing.T) {
	w := newWorld(t)
	file := func(ports ...int) (text string) {
		for i, port := range ports {
			text += fmt.Sprintf("  %c: {image: registry.test/a, ports: [\"%d:80\"]}\n", 'a'+i, port)
		}
		return "services:\n" + text
	}
	w.deploy(file(81, 82, 83, 84), Options{})
	w.deploy(file(82, 83, 84), Options{Prune: true})
	if got := w.service("a").Ports[0].Published; got != 82 {
		t.Errorf("service a publishes %d, want 82", got)
	}
	if got := problemsOf(w.plan(file(83, 82, 84), Options{})); !strings.Contains(got, "port 83/tcp is taken") {
		t.Errorf("the problems of a swap are\n%s\nwant a port that is taken", got)
	}
}

func TestAStackLargerThanAMessage(t *testing.T) {
	w := newWorld(t)
	file := "x-env: &env\n"
	for i := range 10 {
		file += fmt.Sprintf("  V%d: %s\n", i, strings.Repeat("x", 30<<10))
	}
	file += "services:\n"
	const n = warden.MessageMax/(300<<10) + 2
	for i := range n {
		file += fmt.Sprintf("  s%02d: {image: registry.test/a, environment: *env, ports: [\"%d:80\"]}\n", i, 8000+i%(n-1))
	}
	if got := problemsOf(w.plan(file, Options{})); strings.Contains(got, "\n") || !strings.Contains(got, "port 8000/tcp is taken in zone default: service app_s00") {
		t.Errorf("the problems are\n%s\nwant the port that the first and the last service share", got)
	}
}

// Delete removes a stack's objects, services first, and reports a secret that an outside service
// uses. A second Delete removes that secret once it is free.
func TestDelete(t *testing.T) {
	w := newShop(t)
	guest := w.addGuest()
	remove := func() string {
		var lines []string
		for _, err := range Delete(t.Context(), w.client, "app", func(c *Change) { lines = append(lines, describe(c)) }) {
			lines = append(lines, err.Error())
		}
		return strings.Join(lines, "\n")
	}
	same(t, "Delete()", remove(), `
remove service app_db
remove service app_web
remove config app_site
remove network app_default
removing secret app_key: it is in use by 1 object: service guest`)
	if _, err := w.client.RemoveService(t.Context(), &api.ReferenceRequest{Reference: guest.Id}); err != nil {
		t.Fatal(err)
	}
	same(t, "the second Delete()", remove(), "remove secret app_key")
	same(t, "the records", w.records(), "")
}

func TestHintsNameKeys(t *testing.T) {
	w := newWorld(t)
	if _, err := w.client.UpdateZone(t.Context(), &api.UpdateZoneRequest{Reference: "default", Confinement: api.Confinement_CONFINEMENT_STRICT}); err != nil {
		t.Fatal(err)
	}
	p := w.plan("services: {a: {image: registry.test/a}}", Options{})
	const want = "use x-warden.confinement: strict; or an operator can allow it for every service of the zone: " +
		"`wardenctl zone update --confinement ordinary default`"
	if len(p.Problems) != 1 || p.Problems[0].Hint != want {
		t.Errorf("the problems are %+v, want one with the hint %q", p.Problems, want)
	}
}
