package upgrade

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"net"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"warden"
	"warden/api"
	"warden/test/testcluster"
)

// client is this version's wardenctl at one manager, with `docker serve` running.
type client struct {
	*testcluster.Operator
	t      *testing.T
	socket string // of Docker's API
}

func (c *secured) clientAt(m *testcluster.Host, env ...string) client {
	o := c.Machine("at "+m.Name, append(env, "WARDEN_HOST=unix://"+m.Sock)...)
	socket := o.Config + "/sock"
	o.Start("docker", "serve", "--socket", socket)
	return client{o, c.t, socket}
}

// docker sends a request to Docker's API. The answer must have the status, and match the pattern.
func (c client) docker(request, body string, status int, pattern string) {
	c.t.Helper()
	var conn net.Conn
	testcluster.Await(c.t, time.Minute, func() (err error) { conn, err = net.Dial("unix", c.socket); return err })
	defer conn.Close()
	fmt.Fprintf(conn, "%s HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body)
	reply, _ := io.ReadAll(conn)
	if want := fmt.Sprintf(`(?s)^HTTP/1.0 %d .*%s`, status, pattern); !regexp.MustCompile(want).Match(reply) {
		c.t.Errorf("%s, %s = %q, want %q", c.Name, request, reply, want)
	}
}

// refuses runs a command that must fail with a message that matches the pattern.
func (c client) refuses(command, pattern string) {
	c.t.Helper()
	out, stderr, code := c.Try(strings.Fields(command)...)
	if code == 0 || !regexp.MustCompile("(?s)"+pattern).MatchString(stderr) {
		c.t.Errorf("%s, %s = exit %d, %s%s, want a refusal with %q", c.Name, command, code, out, stderr, pattern)
	}
}

// stackOf returns the command that deploys the stack "mix" with one service, which has these keys.
func (c *secured) stackOf(service, keys string) string {
	return "stack deploy --detach mix -c " + c.file(service+".yml", `
services:
  `+service+`: {image: host, x-warden: {host_program: true}, stop_grace_period: 0s, command: [sleep, "100000"], `+keys+`}
networks: {host: {external: true}}
`)
}

const (
	sleeper     = `{"Image":"host","Cmd":["sleep","100000"],"StopTimeout":0,"HostConfig":{"NetworkMode":"%s"}}`
	rangedPort  = `deploy: {replicas: 0}, ports: [{target: 80, published: "8000-8002"}]`
	hostSys     = `networks: [host], volumes: ["/sys:/sys:ro"]`
	propagating = `networks: [host], volumes: ["/usr/share:/mnt:ro,rslave"]`
)

// composeBesideOldManager asks a new and an old manager for what Compose needs. Each request works,
// or its refusal names the cause.
func (c *secured) composeBesideOldManager() {
	c.t.Helper()
	// Old managers and old nodes share one check, for which a copy is an exec without a command.
	start := &api.ExecStart{Reference: c.m[0].Line("service", "ps", "-q", "web"), Copy: &api.FileCopy{Direction: api.FileCopy_IN, Path: "/bin/sh"}}
	conn := dial(c.t, c.m[2].Sock)
	defer conn.Close()
	if _, err := api.OpenExec(c.t.Context(), api.NewControlClient(conn).Exec, start, 0); warden.CodeOf(api.FromError(err)) != warden.CodeInvalid {
		c.t.Errorf("Exec(a copy) at the old manager = %v, want [invalid]", err)
	}
	for _, m := range []*testcluster.Host{c.m[0], c.m[2]} {
		at := c.clientAt(m)
		web := "/containers/" + at.Line("service", "ps", "-q", "--no-trunc", "web")
		at.docker("GET "+web+"/archive?path=/data", "", 400, "upgrade")
		at.docker("GET "+web+"/top", "", 400, "upgrade")
		at.docker("POST /containers/create?name=box", fmt.Sprintf(sleeper, "bridge"), 201, "")
		at.docker("POST /containers/box/rename?name=crate", "", 400, "older managers cannot rename")
		at.docker("POST /networks/Front/connect", `{"Container":"box"}`, 200, "")
		at.docker("POST /volumes/create", `{"Name":"plain"}`, 201, `"Name":"w1/plain"`)
		at.refuses("zone update --host-sys allow default", "upgrade")
		at.refuses("zone create --mount-propagation allow agents", "upgrade")
		at.refuses(c.stackOf("ranged", rangedPort), "older managers would ignore the range")
		at.refuses(c.stackOf("sys", hostSys), "cannot have the target /sys")
		at.refuses(c.stackOf("slave", propagating), "has the propagation rslave")

		at.Ctl(strings.Fields(c.stackOf("peer", "deploy: {replicas: 0}"))...)
		if spec := at.Ctl("service", "inspect", "mix_peer"); strings.Contains(spec, "EarlyPeers") {
			c.t.Errorf("beside an old manager, a stack's service has early peers:\n%s", spec)
		}
		awaitSameRecords(c.t, c.m[0].Sock, c.m[2].Sock, api.Kind_KIND_OPERATOR)
		at.Ctl("stack", "rm", "--detach=false", "mix")
		at.docker("DELETE /containers/box", "", 204, "")
		at.docker("DELETE /volumes/plain", "", 204, "")
	}
}

// composeOnOldNodes uses what Compose needs while all managers are new and both workers are old.
// The caller calls upgraded after it has upgraded w1.
func (c *secured) composeOnOldNodes() (upgraded func()) {
	c.t.Helper()
	at := c.clientAt(c.m[0])
	at.docker("POST /volumes/create", `{"Name":"plain"}`, 201, `"Name":"plain"`)
	at.docker("POST /containers/create?name=box", fmt.Sprintf(sleeper, "host"), 201, "")
	at.docker("POST /containers/box/start", "", 204, "")
	task := at.Line("service", "ps", "-q", "box")
	at.docker("POST /containers/box/rename?name=Crate", "", 204, "")
	at.Ctl("service", "exec", "Crate", "true")
	at.docker("GET /containers/Crate/archive?path=/etc/passwd", "", 400, "version of Warden has no cp")
	at.docker("GET /containers/Crate/top", "", 400, `version of Warden has no top; upgrade the node"`)

	// An old node ignores early peers, which every new service of a stack has.
	at.Ctl(strings.Fields(c.stackOf("peer", "networks: [host]"))...)
	testcluster.AwaitOutput(c.t, at, "EarlyPeers", "service", "inspect", "mix_peer")
	at.Ctl("zone", "update", "--host-sys", "allow", "--mount-propagation", "allow", "--bind-mount-add", "/usr/share", "default")
	at.Ctl(strings.Fields(c.stackOf("sys", hostSys))...)
	at.Ctl(strings.Fields(c.stackOf("slave", propagating))...)
	at.Ctl("service", "create", "--detach", "--name", "varrun", "--network", "none", "--restart-condition", "none", "--secret", "session",
		"--mount", "source=plain,target=/var/run", c.linkedImage(), "/missing")
	testcluster.AwaitRunning(c.t, at, "mix_peer", 1)
	for _, service := range []string{"mix_sys", "mix_slave"} {
		testcluster.AwaitOutput(c.t, at, `Pending.*/sys.*propagate: its warden is older`, "service", "ps", "--no-trunc", service)
	}
	testcluster.AwaitOutput(c.t, at, `Rejected.*mounting /var/run: .*collides with /run/secrets`, "service", "ps", "--no-trunc", "varrun")
	at.Ctl("service", "rm", "varrun", "mix_peer")

	// The old guarded node could read neither an allowance nor an order with early peers.
	signer := c.clientAt(c.m[0], "WARDEN_GUARD_DIR="+c.path("charters"), "WARDEN_SIGN_KEY="+c.path("signer"))
	signer.refuses("zone update --host-sys allow pci", "node g1 is too old")
	signer.refuses("zone update --mount-propagation allow pci", "node g1 is too old")
	signer.Ctl(strings.Fields(strings.Replace(c.stackOf("peer", "networks: [host]"), "mix", "--zone pci signed", 1))...)
	testcluster.AwaitRunning(c.t, at, "signed_peer", 1)
	signer.Ctl("stack", "rm", "--detach", "signed")

	return func() {
		c.t.Helper()
		testcluster.AwaitRunning(c.t, at, "mix_sys", 1)
		testcluster.AwaitRunning(c.t, at, "mix_slave", 1)
		if now := at.Line("service", "ps", "-q", "Crate"); now != task {
			c.t.Errorf("the tasks of the renamed container = %q, want %q", now, task)
		}
		// The task's init is still the old one.
		at.docker("GET /containers/Crate/archive?path=/etc/passwd", "", 400, "an older version of Warden started the task")
		at.docker("GET /containers/Crate/top", "", 200, "sleep 100000")
		at.Ctl("service", "rm", "Crate", "mix_sys", "mix_slave")
		at.docker("DELETE /volumes/plain", "", 204, "")
	}
}

// linkedImage returns an image without programs, in which /var/run is a link to /run.
func (c *secured) linkedImage() string {
	c.t.Helper()
	must := func(err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatalf("making the image: %v", err)
		}
	}
	var files bytes.Buffer
	w := tar.NewWriter(&files)
	must(w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "run/", Mode: 0o755}))
	must(w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: "var/run", Linkname: "/run"}))
	must(w.Close())
	layer, err := tarball.LayerFromFile(c.file("layer.tar", files.String()))
	must(err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}})
	must(err)
	image, err = mutate.AppendLayers(image, layer)
	must(err)
	must(tarball.WriteToFile(c.path("image.tar"), name.MustParseReference("127.0.0.1:5999/linked:1"), image))
	return "docker-archive:" + c.path("image.tar")
}
