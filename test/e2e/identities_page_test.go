package e2e

import (
	"compress/gzip"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"warden/executor/conformance"
	"warden/test/bed"
	"warden/test/testcluster"
	"warden/test/testengine"
)

// exampleImage names a registry on the host's own loopback address, where nothing listens. The
// lookup of the digest therefore fails at once.
const exampleImage = "localhost:1/debian:tls"

// TestIdentitiesPage runs the example of docs/run/identities.md on both executors.
func TestIdentitiesPage(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.TakeSlot(t)
	archive := exampleArchive(t, "tls")
	t.Run("commands without an engine", func(t *testing.T) {
		runIdentitiesExample(t, bed.New(t).Hosts([]string{"m1"})[0], "docker-archive:"+archive, "with commands")
	})
	t.Run("stack on an engine", func(t *testing.T) {
		bed.NeedEngine(t)
		m := bed.New(t).Hosts([]string{"m1"}, bed.WithEngineOf(testengine.Installed(t)))[0]
		if out, err := exec.Command("docker", "--host", m.EngineHost(), "load", "--input", archive).CombinedOutput(); err != nil {
			t.Fatalf("docker load: %v\n%s", err, out)
		}
		runIdentitiesExample(t, m, exampleImage, "deploy the stack")
	})
}

// initProdServer starts a cluster on m, which then runs the tasks of the hardened zone prod.
func initProdServer(t testing.TB, m *bed.Host) {
	t.Helper()
	m.Ctl("swarm", "init", "--production", "--availability", "active", "--keep", filepath.Join(t.TempDir(), "keep"))
}

// runIdentitiesExample creates the services with the code block that follows the words create.
func runIdentitiesExample(t *testing.T, m *bed.Host, image, create string) {
	dir := t.TempDir()
	for _, file := range []string{"db.sh", "nginx.conf", "call.sh", "stack.yml"} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(identitiesBlock(t, "`"+file+"`")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	initProdServer(t, m)
	shell(t, m, dir, "set -e; export IMAGE='"+image+"'\n"+identitiesBlock(t, create))
	ps := []string{"service", "ps", "shop_db", "shop_web", "shop_app", "shop_other"}
	calls := func() error {
		for _, step := range strings.Split(identitiesBlock(t, "from each client"), "$ ")[1:] {
			command, want, _ := strings.Cut(step, "\n")
			got, _ := m.Shell(dir, command+" 2>&1; true")
			for line := range strings.Lines(want) { // The order of the two output streams is open.
				if !regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(line), "…", ".*")).MatchString(got) {
					return fmt.Errorf("%s printed\n%swant\n%s%s", command, got, want, m.Ctl(ps...))
				}
			}
		}
		return nil
	}
	testcluster.Await(t, 5*limit, calls)
	if image != exampleImage {
		return // Without an engine, TestProgramsFollow takes these servers through rotations.
	}

	// Once the clients have only the new CA, a call succeeds only if the server has reloaded both
	// its certificate and its bundle.
	bundle := func() string { return m.Ctl("service", "exec", "shop_app", "cat", "/run/identity/bundle.pem") }
	old, tasks := bundle(), m.Ctl(append(ps, "--quiet")...)
	shell(t, m, dir, identitiesBlock(t, "replaced the CA"))
	testcluster.Await(t, 2*limit, func() error {
		if strings.Contains(bundle(), old) {
			return fmt.Errorf("the client still trusts the old CA:\n%s", m.Ctl("identity", "status"))
		}
		return calls()
	})
	if m.Ctl(append(ps, "--quiet")...) != tasks {
		t.Errorf("the rotation has replaced a task:\n%s", m.Ctl(ps...))
	}
	testcluster.NoFailedTask(t, m.Ctl(ps...))
}

// identitiesBlock returns the code block of docs/run/identities.md that follows the words and a
// colon.
func identitiesBlock(t testing.TB, words string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/run/identities.md")
	block := regexp.MustCompile(regexp.QuoteMeta(words) + ":\n\n```\\w*\n([^`]+)```").FindSubmatch(page)
	if block == nil {
		t.Fatalf("docs/run/identities.md (%v) has no code block after %q", err, words)
	}
	return string(block[1])
}

// exampleArchive writes an image of package conformance as `docker save` does, under the name
// exampleImage. It returns the path of the file.
func exampleArchive(t testing.TB, recipe string) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("making the image: %v", err)
		}
	}
	debian, err := conformance.NewImages(t).Get(recipe)
	if err != nil {
		t.Skip(err)
	}
	postgres, err := filepath.Glob("/usr/lib/postgresql/*/bin")
	must(err)
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Entrypoint: debian.Entrypoint, Cmd: debian.Command, StopSignal: debian.StopSignal,
			// Debian's /usr/bin/psql needs the modules of Perl, which the archive leaves out.
			Env: append(debian.Env, "PATH="+strings.Join(postgres, ":")+":/usr/local/bin:/usr/sbin:/usr/bin")}})
	must(err)
	dir := t.TempDir()
	for _, folder := range debian.Layers {
		file := filepath.Join(dir, filepath.Base(folder))
		said, err := exec.Command("tar", "--create", "--file", file, "--directory", folder,
			"--exclude=perl*", "--exclude=libperl*", "--exclude=libz3*", "--exclude=gconv", "--exclude=zoneinfo/*/*", ".").CombinedOutput()
		must(testcluster.TarError(err, string(said)))
		layer, err := tarball.LayerFromFile(file, tarball.WithCompressionLevel(gzip.NoCompression))
		must(err)
		image, err = mutate.AppendLayers(image, layer)
		must(err)
	}
	archive := filepath.Join(dir, "image.tar")
	must(tarball.WriteToFile(archive, name.MustParseReference(exampleImage), image))
	return archive
}
