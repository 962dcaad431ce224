package e2e

import (
	"compress/gzip"
	"fmt"
	"io"
	"log"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"warden/test/bed"
	"warden/test/testcluster"
	"warden/test/testengine"
)

const (
	teamRegistry = "registry.example.org"
	registryCA   = "/etc/docker/certs.d/" + teamRegistry + "/ca.crt"
	// The registry accepts each password that begins with registryPassword.
	registryPassword = "password-of-the-registry"
)

// teamWorld has what the pages in docs/start expect of their reader: hosts with the package, and
// the machine m4 with Docker. m4 also serves syslog, a private registry and an ACME CA.
type teamWorld struct {
	hosts []*bed.Host // m4 is the last
	// prelude sets m4's shell up. Its variables name the ACME CA, and images made of Debian's
	// packages in place of the public ones.
	prelude string
	// visit asks the shop from m4, as a customer does, and returns its answer.
	visit func() (string, error)
}

func newTeamWorld(t *testing.T, names ...string) teamWorld {
	testcluster.Root(t)
	testcluster.Need(t, "docker", "pg_ctlcluster", "nginx", "curl", "openssl", "age", "lego", "pebble", "pebble-challtestsrv")
	bed.NeedEngine(t)
	testcluster.TakeSlot(t)
	b := bed.New(t)
	var nodes []*bed.Host
	for _, name := range names {
		nodes = append(nodes, b.Host(name, bed.WithSystem("")))
	}
	m4 := b.Host("m4", bed.WithSystem(""), bed.WithEngineOf(testengine.Installed(t)))
	hosts := append(nodes, m4)
	receiveLogs(t, m4, nodes)

	s := &outsideStory{m: nodes[0], outside: m4, dir: t.TempDir()}
	s.makeCertificate(t, "IP:"+m4.IP+",DNS:"+teamRegistry)
	for _, h := range hosts {
		shell(t, h, s.dir, fmt.Sprintf("install -D -m 644 cert.pem %s && echo %s %s >>/etc/hosts", registryCA, m4.IP, teamRegistry))
	}
	for _, h := range nodes {
		h.Setenv("SSL_CERT_FILE=" + registryCA)
		h.Start()
	}
	acmeRoot := s.startPebble(t)
	s.run(t, fmt.Sprintf("echo '%s' >acme.pem && echo %s www.example.org >>/etc/hosts", acmeRoot, nodes[0].IP))
	serveRegistry(t, s, "postgres", "acme")

	prelude := fmt.Sprintf(`unset WARDEN_HOST
export DOCKER_HOST=%s DOCKER_BUILDKIT=0 DOCKER_CONFIG=%[2]s/docker CURL_CA_BUNDLE=%[2]s/acme.pem ACME_CA="$(cat %[2]s/cert.pem)"
export ACME_SERVER=https://%s:14000/dir POSTGRES_IMAGE=%[4]s/postgres NGINX_IMAGE=%[4]s/acme LEGO_IMAGE=%[4]s/acme
`, m4.EngineHost(), s.dir, m4.IP, teamRegistry)
	m4.StartEngine()
	s.run(t, prelude+"docker login -u shop -p "+registryPassword+" "+teamRegistry+
		" && docker pull $POSTGRES_IMAGE && docker tag $POSTGRES_IMAGE postgres:15")
	visit := func() (string, error) {
		answer, _, err := s.get(nodes[0].IP+":443", "https://www.example.org", acmeRoot)
		return answer, err
	}
	return teamWorld{hosts, prelude, visit}
}

// serveRegistry serves the images of these recipes on the outside machine, behind a password.
func serveRegistry(t *testing.T, s *outsideStory, recipes ...string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("filling the registry: %v", err)
		}
	}
	quiet := log.New(io.Discard, "", 0)
	inner := registry.New(registry.Logger(quiet), registry.WithBlobHandler(registry.NewDiskBlobHandler(t.TempDir())))
	server := &http.Server{ErrorLog: quiet, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); !strings.HasPrefix(password, registryPassword) {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		inner.ServeHTTP(w, r)
	})}
	l, err := s.outside.Listen(":443")
	must(err)
	// ends with Close
	go server.ServeTLS(l, filepath.Join(s.dir, "cert.pem"), filepath.Join(s.dir, "key.pem"))
	t.Cleanup(func() { server.Close() })

	// The public images have Perl, which exampleArchive leaves out.
	s.run(t, "tar -cf perl.tar /usr/bin/perl /usr/lib/*/perl-base")
	perl, err := tarball.LayerFromFile(filepath.Join(s.dir, "perl.tar"), tarball.WithCompressionLevel(gzip.NoCompression))
	must(err)
	for _, recipe := range recipes {
		image, err := tarball.ImageFromPath(exampleArchive(t, recipe), nil)
		must(err)
		image, err = mutate.AppendLayers(image, perl)
		must(err)
		tag, err := name.NewTag(teamRegistry + "/" + recipe)
		must(err)
		must(remote.Write(tag, image, remote.WithAuth(&authn.Basic{Username: "shop", Password: registryPassword}),
			remote.WithTransport(s.transport(s.outside.IP+":443", s.ca))))
	}
}
