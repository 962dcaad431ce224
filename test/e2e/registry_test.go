package e2e

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"warden/test/testcluster"
	"warden/test/testengine"
)

// private is a registry on loopback with TLS and a password. Daemons that start after it trust it.
type private struct {
	t     *testing.T
	host  string
	layer v1.Layer // has wardenctl, whose help says who runs

	// stall takes a function that the next request for a blob calls. That request gets no answer.
	stall chan func()
}

func newPrivate(t *testing.T) *private {
	t.Helper()
	inner := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	stall := make(chan func(), 1)
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if u, p, _ := r.BasicAuth(); u != "ci" || p != canary {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			http.Error(w, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`, http.StatusUnauthorized)
			return
		}
		if strings.Contains(r.URL.Path, "/blobs/") {
			select {
			case stalled := <-stall:
				stalled()
				<-r.Context().Done()
				return
			default:
			}
		}
		inner.ServeHTTP(w, r)
	}))
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.StartTLS()
	t.Cleanup(s.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}), 0o600)
	t.Setenv("SSL_CERT_FILE", ca)
	if err != nil {
		t.Fatal(err)
	}
	return &private{t, strings.TrimPrefix(s.URL, "https://"), layerWith(t, filepath.Join(testcluster.Bin(t), "wardenctl")), stall}
}

// layerWith returns a layer that has the program in its top folder.
func layerWith(t *testing.T, path string) v1.Layer {
	t.Helper()
	program, err := os.ReadFile(path)
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	err = errors.Join(err, w.WriteHeader(&tar.Header{Name: "tmp/", Typeflag: tar.TypeDir, Mode: 0o1777}),
		w.WriteHeader(&tar.Header{Name: filepath.Base(path), Mode: 0o755, Size: int64(len(program))}))
	_, werr := w.Write(program)
	err = errors.Join(err, werr, w.Close())
	layer, lerr := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil })
	if err := errors.Join(err, lerr); err != nil {
		t.Fatal(err)
	}
	return layer
}

// push has a tag name an image that prints the help of a command, and returns the tag's whole name.
func (p *private) push(tag, command string) string {
	p.t.Helper()
	return p.pushLayer(tag, p.layer, "/wardenctl", "help", command)
}

// pushLayer is like push, for an image with one layer and the entrypoint.
func (p *private) pushLayer(tag string, layer v1.Layer, entrypoint ...string) string {
	p.t.Helper()
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Entrypoint: entrypoint}})
	if err == nil {
		img, err = mutate.AppendLayers(img, layer)
	}
	ref, rerr := name.ParseReference(p.host + "/warden-e2e/app:" + tag)
	if err := errors.Join(err, rerr); err != nil {
		p.t.Fatal(err)
	}
	tr := remote.DefaultTransport.(*http.Transport).Clone()
	defer tr.CloseIdleConnections()
	if err := remote.Write(ref, img, remote.WithAuth(&authn.Basic{Username: "ci", Password: canary}), remote.WithTransport(tr)); err != nil {
		p.t.Fatal(err)
	}
	return ref.String()
}

// With a login, both executors run the image that a tag named when the service was created, even if
// the tag has moved. searchCanary checks that no output has the password.
func TestPrivateRegistry(t *testing.T) {
	engine := testengine.Start(t)
	p := newPrivate(t)
	c := testcluster.New(t)
	c.Env = []string{engine.Env()}
	m := c.Host("m1")
	m.Ctl("swarm", "init", "--availability", "active")
	c.Host("w1", "--executor", "docker").Join(m.Token("worker"), m)
	nodes := []string{"m1", "w1"}
	image := p.push("1", "swarm")
	says := func(service, what string, times int) {
		t.Helper()
		testcluster.Await(t, 60*time.Second, func() error {
			// a task that has not begun has none
			if out, stderr, _ := m.Try("service", "logs", "--raw", service); strings.Count(out, what) != times {
				return errors.New(out + stderr + m.Ctl("service", "ps", service))
			}
			return nil
		})
	}
	create := func(node, service string) (stderr string) {
		t.Helper()
		_, stderr, code := m.Try("service", "create", "--name", service, "--constraint", "node.hostname=="+node, "--restart-condition", "none", "--network", "none", image)
		if code != 0 {
			t.Fatal(stderr)
		}
		return stderr
	}
	if stderr := create("m1", "early"); !strings.Contains(stderr, "could not record the digest") {
		t.Errorf("service create without a login says %q", stderr)
	}
	testcluster.Await(t, 60*time.Second, func() error {
		if out := m.Ctl("service", "ps", "early", "--format", "{{.Error}}"); !strings.Contains(out, p.host) {
			return errors.New(out)
		}
		return nil
	})
	m.CtlIn(canary+"\n", "registry", "login", "--username", "ci", "--password-stdin", p.host)
	for _, node := range nodes {
		if stderr := create(node, node); stderr != "" {
			t.Errorf("service create says %q", stderr)
		}
		says(node, "Manage the cluster", 1)
	}
	p.push("1", "node")
	for _, node := range nodes {
		m.Ctl("service", "update", "--force", node)
		says(node, "Manage the cluster", 2)
		m.Ctl("service", "update", "--image", image, node)
		says(node, "Manage nodes", 1)
	}
	m.Ctl("registry", "logout", p.host)

	// The image before the update stays while its service may go back to it.
	if out := m.Ctl("image", "ls"); strings.Count(out, "warden-e2e/app") < 2 {
		t.Errorf("image ls = %s, want the images before and after the update", out)
	}
	for _, node := range nodes {
		if out := m.Ctl("image", "prune", "--node", node); strings.Contains(out, "removed") {
			t.Errorf("image prune on %s = %s, want that nothing is removed", node, out)
		}
	}
	// On an engine, what somebody has tagged stays, too.
	ids, err := engine.Docker("images", "--quiet", "--no-trunc", p.host+"/warden-e2e/app").Output()
	if all := strings.Fields(string(ids)); err != nil || len(all) != 2 {
		t.Fatalf("the engine has images %q, %v, want 2", all, err)
	} else if out, err := engine.Docker("tag", all[0], p.host+"/warden-e2e/app:mine").CombinedOutput(); err != nil {
		t.Fatalf("docker tag: %v %s", err, out)
	}
	m.Ctl(append([]string{"service", "rm", "early"}, nodes...)...)
	for i, node := range nodes {
		testcluster.Await(t, 60*time.Second, func() error {
			m.Ctl("image", "prune", "--node", node)
			if out := m.Ctl("image", "ls", "--node", node); strings.Count(out, "warden-e2e") != i {
				return errors.New(out)
			}
			return nil
		})
	}
}

// A job makes the first login of its zone, although another zone has the registry's name.
func TestAMadeLoginPullsAnImage(t *testing.T) {
	testcluster.Root(t)
	p := newPrivate(t)
	m := testcluster.New(t).Host("m1")
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("zone", "create", "other")
	m.CtlIn(canary, "registry", "login", "--zone", "other", "--username", "ci", "--password-stdin", p.host)
	m.CtlIn("ci:"+canary, "secret", "create", "token", "-")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--secret", "token", "--makes", "https://"+p.host,
		"host", "cp", "/run/secrets/token", "/run/next/"+p.host)
	image := p.push("1", "swarm")
	waiting, stalled := context.WithTimeout(t.Context(), time.Minute)
	defer stalled()
	p.stall <- stalled
	m.Ctl("service", "create", "--detach", "--name", "app", "--restart-condition", "none", "--network", "none", image)
	<-waiting.Done()
	signalChild(t, m, "internal-download", syscall.SIGKILL) // The only task must still run.
	testcluster.AwaitCount(t, m, "Manage the cluster", 1, "service", "logs", "--raw", "app")
	m.Ctl("secret", "rotate", "--job", p.host)
	m.Ctl("service", "update", "--makes-rm", p.host, "--every", "30d", "job")
	m.Ctl("registry", "logout", "--zone", "default", p.host)
}
