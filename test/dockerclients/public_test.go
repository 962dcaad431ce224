package dockerclients

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"warden/test/bed"
)

const (
	publicStacks = "../../../shared/stacks"
	page         = "../../docs/reference/stack-files.md"
)

// dataPaths are the bind mounts that the zone allows. They leave out what gives a task the node:
// /, /proc, /sys, /dev, /var/run and /var/lib/docker.
var dataPaths = []string{"/etc/hostname", "/etc/localtime", "/path/to/your/music/dir", "/srv/data", "/var/data", "/var/lib/rabbitmq"}

// readers matches the images that use the socket only for what the read-only API has. Any other
// image that mounts the socket counts as one that gets 403. The list is model-labelled, from what
// each project is for; the images were not run.
var readers = regexp.MustCompile(`^(docker\.io/)?(traefik|prom/prometheus|\w+/visualizer|dockerflow/docker-flow-swarm-listener|tecnativa/docker-socket-proxy)$`)

// causes maps a row of the page to a refusal: the reason, and then the way out.
var causes = map[string]*regexp.Regexp{
	rowDriver: refusal(`there is no volume driver "[^"]+"`, `device and o`),
	"a bind mount of the node's own folders": refusal(`does not allow (tasks to mount /|the node's /sys|the propagation)`,
		`(--bind-mount-add /|--host-sys allow|--mount-propagation allow)`),
	"a further capability":           refusal(`does not allow the capability`, `--cap-add`),
	"`start-first` with volumes":     refusal(`the old task must stop before the new one starts`, `stop-first`),
	"a subnet with public addresses": refusal(`is not private`, `use a part of`),
}

// refusal matches a reason with its way out in the same line or in the next one.
func refusal(reason, wayOut string) *regexp.Regexp {
	return regexp.MustCompile(`(?:` + reason + `).*\n?.*` + wayOut)
}

// The rows of the page that count each file once.
const (
	rowRuns      = "accepted, and needs no socket"
	rowReads     = "accepted, and reads the cluster through the socket"
	rowForbidden = "accepted, but a program wants more of the socket and gets 403"
	rowRefused   = "refused"
)

// The page's rows for the second round. In that round, the zone allows all that the hints name.
const (
	rowAllowed = "accepted once the zone allows all that the hints name"
	rowDriver  = "a third party's volume driver"
)

// rowManager counts the accepted files whose tasks would wait for an active manager.
const rowManager = "accepted, with the constraint `node.role==manager`"

// TestPublicStacks deploys each public stack file with both commands, and compares the counts with
// the page. The only node is a drained manager without a route, so nothing is pulled or run.
//
// The files are not part of Warden, and the test is skipped without them. Their folder has a list
// of sources with each repository, commit and licence. The test supplies the external objects,
// variables and files that a stack names. Both commands must refuse a file for the same cause and
// name the way out, or both must store the same objects. The API must return each value that the
// docker command has sent. A second round runs the `zone update` commands of each refusal's hints,
// and deploys the refused files again.
func TestPublicStacks(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(publicStacks); err != nil {
		t.Skipf("needs the public stack files: %v", err)
	}
	need(t, "docker", "docker.io")
	var paths []string
	if err := filepath.WalkDir(publicStacks+"/", func(path string, _ fs.DirEntry, err error) error {
		if ext := filepath.Ext(path); ext == ".yml" || ext == ".yaml" {
			paths = append(paths, path)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}

	b := bed.New(t)
	m, dockerHost := startDaemon(b, "m1")
	m.Ctl("swarm", "init")
	copies := t.TempDir()
	m.Ctl("zone", "update", "--docker-api", "read-only", "default")
	for _, path := range append(dataPaths, copies) {
		m.Ctl("zone", "update", "--bind-mount-add", path, "default")
	}
	posted := record(t, dockerHost)
	c := &cluster{name: "Warden", manager: m, env: append(clientEnv(t, posted.host), wardenHost(b, m))}
	api, err := client.New(client.WithHost(dockerHost))
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()

	counts, tried := map[string]int{}, 0
	refused := map[string]*publicFile{}
	for i, path := range paths {
		name, _ := filepath.Rel(publicStacks, path)
		t.Run(strings.ReplaceAll(name, "/", ":"), func(t *testing.T) {
			tried++
			f := copyPublicFile(t, path, filepath.Join(copies, fmt.Sprint(i)))
			rows := deployPublicFile(t, c, api, posted, f)
			t.Log(strings.Join(rows, "; "))
			for _, row := range rows {
				counts[row]++
			}
			if slices.Contains(rows, rowRefused) {
				refused[name] = f
			}
		})
	}
	counts[rowAllowed] = tried - len(refused)
	for _, name := range slices.Sorted(maps.Keys(refused)) {
		t.Run("allowed:"+strings.ReplaceAll(name, "/", ":"), func(t *testing.T) {
			if followHints(t, c, api, refused[name]) {
				if rows := deployPublicFile(t, c, api, posted, refused[name]); !slices.Contains(rows, rowRefused) {
					counts[rowAllowed]++
				}
			}
		})
	}
	if tried < len(paths) {
		return // -run has chosen some files.
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	counts["all"] = len(paths)
	rows := []string{"all", rowRuns, rowReads, rowForbidden, rowRefused, rowManager, rowAllowed}
	for _, row := range slices.Concat(rows, slices.Sorted(maps.Keys(causes))) {
		if want := fmt.Sprintf("\n| %s | %d |", row, counts[row]); !strings.Contains(string(text), want) {
			t.Errorf("%s lacks the row%s", page, want)
		}
	}
	share := func(n int) string { return fmt.Sprintf("(%.0f %%)", 100*float64(n)/float64(len(paths))) }
	accepted, whole := len(paths)-counts[rowRefused], counts[rowRuns]+counts[rowReads]
	if want := fmt.Sprintf("accepts %d files %s, and %d %s", accepted, share(accepted), whole, share(whole)); !strings.Contains(string(text), want) {
		t.Errorf("%s lacks %q", page, want)
	}
}

// createExternal creates the objects that the file marks as external.
func createExternal(c *cluster, f *publicFile) {
	for _, object := range f.external {
		if kind, name, _ := strings.Cut(object, " "); kind == "network" {
			c.manager.Ctl("network", "create", name)
		} else {
			c.manager.Ctl(kind, "create", name, filepath.Join(f.dir, "stack.yml"))
		}
	}
}

var allowingHint = regexp.MustCompile("an operator can allow it for every service of the zone: `(wardenctl zone update [^`]+)`")

// followHints runs the commands that the hints of a dry run name, until the dry run passes or names
// no new command. It reports whether the dry run has passed.
func followHints(t *testing.T, c *cluster, api *client.Client, f *publicFile) bool {
	createExternal(c, f)
	defer takeObjects(t, api)
	for done := map[string]bool{}; ; {
		r, had := c.run(f.dir, "wardenctl stack deploy --dry-run --resolve-image never -c stack.yml app", f.env...), len(done)
		if r.code == 0 {
			return true
		}
		for _, hint := range allowingHint.FindAllStringSubmatch(r.stderr, -1) {
			if !done[hint[1]] {
				if allowed := c.run(f.dir, hint[1]); allowed.code != 0 {
					t.Errorf("%s = %v, want success", hint[1], allowed)
				}
			}
			done[hint[1]] = true
		}
		if len(done) == had {
			t.Logf("still refused: %s", r.stderr)
			return false
		}
	}
}

// deployPublicFile deploys a file with each command, and returns the rows in which the file counts.
func deployPublicFile(t *testing.T, c *cluster, api *client.Client, posted *recorder, f *publicFile) (rows []string) {
	deploy := func(command string) (result, map[string]any) {
		createExternal(c, f)
		r := c.run(f.dir, command+" stack deploy --resolve-image never -c stack.yml app", f.env...)
		return r, takeObjects(t, api)
	}
	docker, ofDocker := deploy("docker")
	sent := posted.take()
	ctl, ofCtl := deploy("wardenctl")
	if (docker.code == 0) != (ctl.code == 0) {
		t.Fatalf("docker = %v\nwardenctl = %v\nwant the same verdict", docker, ctl)
	}
	if *verbose {
		t.Logf("docker: %s\nwardenctl: %s", docker.stderr, ctl.stderr)
	}

	if ctl.code != 0 {
		if len(ofCtl) > len(f.external) {
			t.Errorf("wardenctl has refused the file, but has left %v", slices.Sorted(maps.Keys(ofCtl)))
		}
		// The docker command stops at the first refusal, and wardenctl reports all of them.
		isShared := false
		for row, cause := range causes {
			if cause.MatchString(ctl.stderr) {
				rows, isShared = append(rows, row), isShared || cause.MatchString(docker.stderr)
			}
		}
		if !isShared {
			t.Errorf("docker = %v\nwardenctl = %v\nwant a known cause with its way out in both", docker, ctl)
		}
		return append(rows, rowRefused)
	}

	if want, got := flatten("", ofDocker), flatten("", ofCtl); !slices.Equal(got, want) {
		t.Errorf("docker (-) and wardenctl (+) have stored different objects:\n%s", difference(want, got))
	}
	if len(sent) == 0 {
		t.Error("the docker command has created no service")
	}
	for _, spec := range sent {
		stored := map[string]bool{}
		for _, line := range flatten("", ofDocker[fmt.Sprint("service ", spec["Name"])]) {
			stored[spelling.ReplaceAllString(line, "$1")] = true
		}
		for _, line := range flatten("", spec) {
			if !stored[spelling.ReplaceAllString(line, "$1")] && !meaningless.MatchString(line) {
				t.Errorf("the docker command has sent %s for %s, but the service lacks that", line, spec["Name"])
			}
			if onManager.MatchString(line) {
				rows = []string{rowManager}
			}
		}
	}
	switch {
	case len(f.socketUsers) == 0:
		return append(rows, rowRuns)
	case slices.ContainsFunc(f.socketUsers, func(image string) bool { return !readers.MatchString(image) }):
		return append(rows, rowForbidden)
	}
	return append(rows, rowReads)
}

var (
	// spelling matches what may differ between a value that was sent and the stored one: the
	// position of a variable, spaces, and a slash at either end of a path.
	spelling = regexp.MustCompile(`(\.Env)\.\d+| |"/|/"|"`)
	// meaningless matches the values that a service need not return: empty ones, a variable without
	// a value, the network bridge, and the IDs that takeObjects replaces.
	meaningless = regexp.MustCompile(` = (\{\}|null|"")$|\.Env\.\d+ = "\w+"$|\.Networks\.\d+\.Target = "bridge"$|\.(SecretID|ConfigID) = `)
	onManager   = regexp.MustCompile(`\.Constraints\.\d+ = "node\.role *== *manager"`)
)

// takeObjects removes all services, secrets, configs and networks, and returns their specs by
// "KIND NAME". In the specs, names stand for IDs.
func takeObjects(t *testing.T, api *client.Client) map[string]any {
	t.Helper()
	ctx := context.Background()
	services, err1 := api.ServiceList(ctx, client.ServiceListOptions{})
	secrets, err2 := api.SecretList(ctx, client.SecretListOptions{})
	configs, err3 := api.ConfigList(ctx, client.ConfigListOptions{})
	networks, err4 := api.NetworkList(ctx, client.NetworkListOptions{})
	err := cmp.Or(err1, err2, err3, err4)
	specs, names := map[string]any{}, []string{}
	keep := func(kind, id, name string, spec any, removal error) {
		specs[kind+" "+name], names, err = spec, append(names, id, name), cmp.Or(err, removal)
	}
	for _, s := range services.Items {
		_, err := api.ServiceRemove(ctx, s.ID, client.ServiceRemoveOptions{})
		keep("service", s.ID, s.Spec.Name, s.Spec, err)
	}
	for _, s := range secrets.Items {
		_, err := api.SecretRemove(ctx, s.ID, client.SecretRemoveOptions{})
		keep("secret", s.ID, s.Spec.Name, s.Spec, err)
	}
	for _, c := range configs.Items {
		_, err := api.ConfigRemove(ctx, c.ID, client.ConfigRemoveOptions{})
		keep("config", c.ID, c.Spec.Name, c.Spec, err)
	}
	for _, n := range networks.Items {
		if n.Driver != "overlay" {
			names = append(names, n.ID, n.Name)
			continue
		}
		_, err := api.NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{})
		keep("network", n.ID, n.Name, swarm.NetworkSpec{Annotations: swarm.Annotations{Labels: n.Labels}, Internal: n.Internal, Attachable: n.Attachable,
			DriverConfiguration: &swarm.Driver{Options: n.Options}}, err)
	}
	text, jsonErr := json.Marshal(specs)
	var objects map[string]any
	if err := cmp.Or(err, jsonErr, json.Unmarshal([]byte(strings.NewReplacer(names...).Replace(string(text))), &objects)); err != nil {
		t.Fatal(err)
	}
	return objects
}
