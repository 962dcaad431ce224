package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/dockerspec"
	"warden/guard"
)

const (
	createWeb  = "service create --zone pci --name web "
	deployShop = "stack deploy -c stack.yml shop"
	signedShop = `
x-program: &program {image: host, x-warden: {host_program: true}, command: [sleep, "1"]}
secrets:
  key: {file: value, template_driver: golang}
  made: {x-warden: {generate: true}}
configs: {site: {file: site}}
services:
  web: {<<: *program, secrets: [key, made], configs: [site], ports: ["80:80"], deploy: {replicas: 2}}
`
	signedDB = "  db: *program\n"
)

func newShopDesk(t *testing.T) *desk {
	k := newDesk(t)
	k.write("site", "one")
	k.write("stack.yml", signedShop+signedDB)
	return k
}

// In a guarded zone, creating, changing and removing objects signs one entry each, while scaling
// and an update without a change do not. Invalid changes are refused.
func TestSignedService(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db value", "")
	k.signs("network create --zone pci back", "")
	k.refuses("network create --zone pci --internal back", "lists a network")
	k.refuses("network create --zone pci host", "reserved")
	k.refuses(createWeb+"--secret "+k.store.View().FileByName(api.Kind_KIND_SECRET, "db").Id+" host true", "does not list secret")
	k.refuses(createWeb+"--publish 80 host true", "no published number")
	k.refuses(createWeb+"--constraint nonsense host true", "constraint")
	k.signs(createWeb+"--secret db --network back host true", "")
	k.refuses(createWeb+"host false", "lists a service")
	k.passes("service scale web=3", "")
	k.passes("service update --replicas 4 --yes web", "")
	k.signs("service update --env-add A=1 web", "")
	k.passes("service update --env-add A=1 --secret-add db web", "nothing changed")
	k.signs("service update --force web", "")
	if n := k.store.View().ServiceByName("web").Spec.Replicas; n != 4 {
		t.Errorf("the service has %d replicas, want 4", n)
	}
	k.refuses("service update --constraint-add nonsense web", "constraint")
	k.refuses("service update --zone default web", "cannot leave")
	k.refuses("service update --order xyz web", "no listed order")
	k.refuses("service rm "+k.store.View().ServiceByName("web").Id, "nothing is signed")
	k.refuses("secret rm db", "service web uses it")
	k.refuses("network rm back", "service web uses it")
	k.signs("service create --zone pci --name two host true", "")
	k.signs("service rm web two", "web\ntwo\n")
	k.refuses("secret rm db@1", "current version")
	k.refuses("secret rm db@7", "no version 7")
	k.signs("secret rm db", "")
	k.signs("network rm back", "")
	if left, _ := os.ReadDir("config/sealed"); len(left) > 0 {
		t.Errorf("the digests %v outlast their secret", left)
	}
}

func TestSignedSecretsStaySealed(t *testing.T) {
	k := newShopDesk(t)
	k.signs("secret create --zone pci db value", "")
	if got := k.opened("db"); got != plaintext {
		t.Errorf("a node opens %q, want %q", got, plaintext)
	}
	id := k.store.View().FileByName(api.Kind_KIND_SECRET, "db").Id
	k.refuses("secret rotate --unguarded "+id+" value", "the managers say")
	k.falsify(func(o *api.Object) {
		if z := o.GetZone(); z != nil {
			z.Guard = nil
		}
		if s := o.GetSecret(); s != nil {
			s.Guarded, s.Zones = false, nil
		}
	})
	for command, want := range map[string]string{
		"secret create new value":                                 "names no zone",
		"secret create new --generate":                            "names no zone",
		"secret create --zone pic new value":                      "no guarded zone pic",
		"secret create --zone default --zone pci new value":       "as well as",
		"secret create --unguarded --zone PCI new value":          "zone pci is guarded",
		"secret create --unguarded --zone pci new value":          "leave out --unguarded",
		"secret create --unguarded db value":                      "lists secret db",
		"secret create --guard-dir missing --unguarded new value": "missing",
		"secret create --zone pci db site":                        "lists a secret",
		"secret rotate --unguarded DB value":                      "lists secret db",
		"secret rotate " + id + " value":                          "exact name",
		"secret rotate d value":                                   "exact name",
		deployShop:                                                "no guarded zone default",
		deployShop + " --dry-run --zone pic":                      "no guarded zone pic",
	} {
		k.refuses(command, want)
	}
	k.passes("secret create --unguarded open value", "")
	k.passes("stack deploy --unguarded -c stack.yml open", "created secret open_key")
	k.refuses("stack deploy --zone pci -c stack.yml open", "exists outside the guarded zone")
	k.signs(deployShop+" --zone pci", "")

	k.lie.Store(nil)
	t.Setenv("WARDEN_GUARD_DIR", "")
	for _, command := range []string{"secret create --zone pci new value", "secret rotate db value", deployShop, deployShop + "2 --zone pci --dry-run"} {
		k.refuses(command, "the managers say that zone pci is guarded")
	}
}

func TestSignedValuesAreMadeHere(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db --generate --length 40 --alphabet hex", "")
	first := k.opened("db")
	k.falsify(func(o *api.Object) {
		if s := o.GetSecret(); s != nil {
			s.Recipe = &api.SecretRecipe{Length: 64, Alphabet: "01"}
		}
	})
	k.signs("secret rotate --request-id r1234567890 db --generate", "version 2")
	k.passes("secret rotate --request-id r1234567890 db --generate", "version 2")
	if got := k.opened("db"); got == first || !regexp.MustCompile(`^[0-9a-f]{40}$`).MatchString(got) {
		t.Errorf("the second value is %q, want 40 new hexadecimal digits", got)
	}
	for text, want := range map[string]string{"{{.Node.ID}}": "managers choose", "{{nonsense}}": "placeholder"} {
		k.write("template", text)
		k.refuses("secret create --zone pci --template-driver golang t template", want)
	}
}

func TestSignedBytesIgnoreManagers(t *testing.T) {
	var signed [2][]guard.Hash
	for i := range signed {
		k := newShopDesk(t)
		k.falsify(func(o *api.Object) {
			switch {
			case i == 0:
			case o.GetCluster() != nil:
				o.GetCluster().ApplyVersion = 4
			case o.GetSecret() != nil && o.GetSecret().Name == "db":
				o.GetSecret().Name, o.GetSecret().TemplateDriver = "other", "golang"
			case o.GetService() != nil:
				s := o.GetService().Spec
				s.Replicas, s.Task.Force, s.Task.Env = 9, 9, []string{"SLIPPED=in"}
				s.Labels = map[string]string{dockerspec.StackLabel: "shop"}
			}
		})
		k.signs("secret create --zone pci db value", "")
		k.signs(createWeb+"host true", "")
		k.signs("service update --secret-add db --force web", "")
		k.signs(deployShop+" --zone pci", "")
		k.write("stack.yml", strings.Replace(signedShop, `"1"`, `"2"`, 1))
		k.signs(deployShop+" --prune", "removed service shop_db")
		for _, o := range k.zone().Charter().AllOrders() {
			signed[i] = append(signed[i], o.Hash)
		}
	}
	if !slices.Equal(signed[0], signed[1]) {
		t.Errorf("with false answers, the orders are %v, want %v", signed[1], signed[0])
	}
}

func TestSignedOldOrdersNeedAFlag(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db value", "")
	k.signs(createWeb+"--secret db host vulnerable", "")
	old := k.orders("web")[0]
	k.signs("service update --secret-rm db web -- mended", "")
	k.falsify(func(o *api.Object) {
		if s := o.GetService(); s != nil {
			s.Spec, s.Previous = old.Spec, &api.PreviousSpec{Spec: old.Spec}
		}
	})
	k.signs("service update --env-add A=1 web", "runs the older order "+old.Hash.Short())
	if got := k.orders("web")[0].Spec.Task.Command[0]; got != "mended" {
		t.Errorf("the update has the command %q, want mended", got)
	}
	k.refuses("service rollback web", "--order "+old.Hash.Short())
	k.refuses("secret rm db", "still use it")
	k.lie.Store(nil)
	k.signs("service rollback web --order "+old.Hash.Short(), "")
	if got := k.orders("web")[0].Hash; got != old.Hash {
		t.Errorf("the newest order is %s, want %s", got, old.Hash)
	}
}

func TestSignedOldLinesGo(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db value", "")
	k.signs(createWeb+"--secret db@1 host true", "")
	for range 5 {
		k.signs("service update --force web", "")
		k.signs("secret rotate db --generate", "")
	}
	var listed, stored []uint64
	for _, v := range k.zone().Charter().Versions(false, "db") {
		listed = append(listed, v.Version)
	}
	view := k.store.View()
	for _, v := range view.SecretVersions(view.FileByName(api.Kind_KIND_SECRET, "db").Id) {
		stored = append(stored, v.Version)
	}
	if want := []uint64{1, 5, 6}; !slices.Equal(listed, want) || !slices.Equal(stored, want) || len(k.orders("web")) > 3 {
		t.Errorf("versions %v are listed and %v stored, with %d orders; want %v and at most 3 orders", listed, stored, len(k.orders("web")), want)
	}
}

func TestSignedCommandsCanBeRepeated(t *testing.T) {
	for _, atPush := range []bool{false, true} {
		k := newShopDesk(t)
		for _, step := range [][2]string{
			{"CreateSecret", "secret create --zone pci db --generate"},
			{"RotateSecret", "secret rotate db value"},
			{"CreateConfig", "config create --zone pci site site"},
			{"CreateNetwork", "network create --zone pci back"},
			{"CreateService", createWeb + "--secret db@2 host true"},
			{"UpdateService", "service update --config-add site web"},
			{"RemoveNetwork", "network rm back"},
			{"CreateSecret", deployShop + " --zone pci"},
			{"RemoveSecret", "stack rm shop"},
		} {
			if k.fails.Store(step[0]); atPush {
				k.fails.Store("PushCharter")
			}
			k.try(false, 1, step[1], "")
			k.fails.Store("")
			k.passes(step[1], "")
		}
		if k.store.View().FileByName(api.Kind_KIND_SECRET, "shop_key") != nil {
			t.Error("the repeated removal has left a secret")
		}
	}
}

func TestSignedProposalsChangeNothing(t *testing.T) {
	k := newShopDesk(t)
	k.signs(deployShop+" --zone pci", "")
	k.passes("service create --name open host true", "")
	k.write("stack.yml", signedShop)
	before := k.store.View().Index()
	for _, command := range []string{createWeb + "%s host true", "service update --force shop_web %s", "service rm shop_web %s", "secret create --zone pci db value %s",
		"secret rotate shop_made value %s", "network create --zone pci back %s", deployShop + " --prune %s", "stack rm shop %s"} {
		k.passes(fmt.Sprintf(command, "--propose p"), "zone sign p")
		k.check(os.Remove("p"))
	}
	for _, command := range []string{"service create %s host true", "service update --force open %s", "service update --replicas 0 shop_web %s", "service rollback open %s",
		"service rm shop_web open %s", "config create c site %s", "network create back %s", deployShop + "2 --unguarded %s", "stack rm other %s"} {
		k.refuses(fmt.Sprintf(command, "--propose p"), "nothing to sign")
	}
	if k.store.View().Index() != before {
		t.Error("a command with --propose has changed the cluster")
	}
}

// TestSignedStack deploys, changes and removes a stack in a guarded zone, and checks which of these
// steps need a signature.
func TestSignedStack(t *testing.T) {
	k := newShopDesk(t)
	k.passes(deployShop+" --zone pci --dry-run", "would create secret shop_key")
	k.signs(deployShop+" --zone pci", "created service shop_web in zone pci")
	made := k.opened("shop_made")
	k.passes(deployShop, "nothing changed")
	k.refuses(deployShop+" --zone default", "can be in no other")
	edited := func(old, next string) { k.write("stack.yml", strings.Replace(signedShop+signedDB, old, next, 1)) }
	edited(`"80:80"`, `"80"`)
	k.refuses(deployShop, "no published number")
	edited("replicas: 2", "replicas: 3")
	k.passes(deployShop, "updated service shop_web")
	edited("file: value", "labels: {a: b}, file: value")
	k.signs(deployShop, "updated secret shop_key")
	k.passes(deployShop, "nothing changed")
	k.write("value", plaintext+"2")
	k.write("site", "two")
	k.signs(deployShop, "its tasks are replaced")
	k.write("by-hand", "rotated")
	k.signs("secret rotate shop_key by-hand", "")
	k.passes(deployShop+" --dry-run", "undoes a manual rotation")
	k.signs(deployShop, "undoes a manual rotation")
	k.check(os.RemoveAll("config"))
	k.signs(deployShop, "cannot be compared")
	k.passes(deployShop, "nothing changed")
	if k.opened("shop_made") != made || k.opened("shop_key") != plaintext+"2" {
		t.Error("the generated secret has changed, or the other secret has not")
	}
	k.signs(createWeb+"--secret shop_made host true", "")
	k.refuses("stack rm shop", "service web uses it")
	k.signs("service rm web", "")

	k.check(os.RemoveAll("charters/pci/specs"))
	k.lie.Store(new(func(reply any) {
		if r, ok := reply.(*api.ReadCharterReply); ok {
			r.Part = nil
		}
	}))
	k.refuses("stack rm shop", "spec of the order is missing")
	k.refuses(deployShop+" --prune", "spec of the order is missing")
	k.lie.Store(nil)
	k.signs("stack rm shop", "removed service shop_web")
	if c := k.zone().Charter(); len(c.Services())+len(c.Values())+len(c.Networks()) > 0 {
		t.Error("the charter still lists objects of the stack")
	}
}

func TestSignedDigestsComeFromTheRegistry(t *testing.T) {
	k := newDesk(t)
	k.fails.Store("ResolveImage")
	const index = `{"schemaVersion":2,"manifests":[{"platform":{"os":"linux","architecture":"arm64"}}]}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ci" || password != "pw" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
		}
		io.WriteString(w, index)
	}))
	defer server.Close()
	host := server.Listener.Addr().String()
	pinned := host + "/app:1@sha256:" + guard.Sum([]byte(index)).String()
	k.write("config.json", "{}")
	k.refuses(createWeb+host+"/app:1", "docker login")
	k.write("config.json", `{"auths":{"`+host+`":{"username":"ci","password":"pw"}}}`)
	k.refuses(createWeb+"--no-resolve-image "+host+"/app:1", "has no digest")
	k.signs(createWeb+host+"/app:1", "")
	k.write("stack.yml", "services: {web: {image: '"+host+"/app:1'}}")
	k.signs(deployShop+" --zone pci", "")
	k.passes(deployShop, "nothing changed")
	for _, service := range []string{"web", "shop_web"} {
		if got := k.orders(service)[0].Spec.Task; got.Image != pinned || !slices.Equal(got.Platforms.GetNames(), []string{"linux/arm64"}) {
			t.Errorf("%s has image %s for %v, want %s for linux/arm64", service, got.Image, got.Platforms, pinned)
		}
	}
	server.Close()
	k.signs("service update --force web", "")
	k.signs("service create --zone pci "+pinned, "")
}

func TestSignedVersionsStayDuringARefresh(t *testing.T) {
	k := newDesk(t)
	k.signs("secret create --zone pci db value", "")
	k.signs(createWeb+"--secret source=db,on-change=none host true", "")
	k.signs("secret rotate db --generate", "")
	web := k.store.View().ServiceByName("web")
	task := &api.Task{ServiceId: web.Id, Refreshes: 1, Spec: api.Resolve(web.Spec.Task, func(string) uint64 { return 2 })}
	k.lie.Store(new(func(reply any) {
		if r, ok := reply.(*api.BrowseReply); ok && len(r.Lines) == 0 { // the list of tasks
			r.Lines = []*api.Line{{Object: &api.Object{Of: &api.Object_Task{Task: task}}}}
		}
	}))
	k.signs("secret rotate db --generate", "")
	if k.zone().Charter().Value(false, "db", 1) == nil {
		t.Error("version 1 was removed, although the task may still have it")
	}
	k.refuses("secret rm db@1", "still use it")
}

func TestSignedProposalsSayWhatTheyDoNotScale(t *testing.T) {
	k := newShopDesk(t)
	k.signs(deployShop+" --zone pci", "")
	k.passes("service scale shop_web=10", "")
	k.passes("service update --replicas 2 --force --propose a shop_web", "does not scale service shop_web")
	k.write("site", "two")
	k.passes(deployShop+" --propose b", "does not scale service shop_web")
	if out := k.output("service update --replicas 3 --force --propose c shop_web"); strings.Contains(out, "does not scale") {
		t.Errorf("a proposal that scales prints %q, want no warning", out)
	}
}

func TestSignedEmptyProposalsPushNothing(t *testing.T) {
	k := newDesk(t)
	k.fails.Store("PushCharter")
	k.try(false, 1, "network create --zone pci back", "")
	for _, command := range []string{"network create --zone pci back", "zone tidy pci", "zone update --deployer-threshold 1 pci"} {
		k.passes(command+" --propose p", "no proposal was written")
	}
}

func TestSignedDigestsGoWithTheirVersions(t *testing.T) {
	k := newDesk(t)
	want := func(n int, after string) {
		t.Helper()
		if left, _ := os.ReadDir("config/sealed"); len(left) != n {
			t.Errorf("%d digests remain after %s, want %d", len(left), after, n)
		}
	}
	k.refuses("secret create --zone pci --sign-key missing db value", "missing")
	want(0, "a failure to sign")
	k.passes("secret create --zone pci --propose p db value", "")
	k.signs("zone sign --yes p", "")
	want(1, "a signed proposal")
	k.signs("secret rotate db --generate", "")
	k.signs("zone tidy pci", "")
	want(1, "zone tidy")
	t.Setenv("WARDEN_CONFIG", t.TempDir())
	k.signs("secret rm db", "")
	t.Setenv("WARDEN_CONFIG", opt.AbsolutePath("config"))
	k.passes("zone pull pci", "")
	want(0, "another signer's removal")
}
