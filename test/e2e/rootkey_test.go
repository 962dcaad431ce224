package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/outsider"
	"warden/test/softhsm"
	"warden/test/testcluster"
)

// desk is an operator's folder, with openssl.
type desk struct {
	t   *testing.T
	dir string
}

func newDesk(t *testing.T) desk {
	t.Helper()
	testcluster.Need(t, "openssl")
	return desk{t, t.TempDir()}
}

func (d desk) path(name string) string { return filepath.Join(d.dir, name) }

func (d desk) write(name, content string) (path string) {
	d.t.Helper()
	if err := os.WriteFile(d.path(name), []byte(content), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return d.path(name)
}

func (d desk) openssl(line string) string {
	d.t.Helper()
	var stderr strings.Builder
	cmd := exec.Command("openssl", strings.Fields(line)...)
	cmd.Dir, cmd.Stderr = d.dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		d.t.Fatalf("openssl %s: %v\n%s", line, err, &stderr)
	}
	return string(out)
}

// removeManager lets a manager join and removes it by force. It returns what the command said.
func (c *six) removeManager(t *testing.T, at *testcluster.Host, name string) string {
	t.Helper()
	h := c.Host(name)
	h.Join(at.Token("manager"), at)
	c.awaitVoters(t, at, 2)
	out, stderr, _ := at.Try("node", "rm", "--force", name)
	testcluster.AwaitOutput(t, h, "evicted", "status")
	return out + stderr
}

const exposed = "a removed manager knows the key of the issuing CA: "

func wantExposed(t *testing.T, at *testcluster.Host, command string) {
	t.Helper()
	testcluster.AwaitOutput(t, at, exposed+".*"+command, "status")
	if _, _, code := at.Try("status"); code == 0 {
		t.Error("status is well with an exposed issuing CA")
	}
}

func wantReplaced(t *testing.T, at *testcluster.Host) {
	t.Helper()
	if out, _, _ := at.Try("status"); strings.Contains(out, exposed) {
		t.Errorf("status after the issuing CA was replaced:\n%s", out)
	}
}

// chainOf returns the certificates of the host.
func chainOf(t *testing.T, h *testcluster.Host) string {
	t.Helper()
	chain, err := os.ReadFile(chainFile(h))
	if err != nil {
		t.Fatal(err)
	}
	return string(chain)
}

// documented returns what the manual tells programs outside the cluster to trust.
func documented(at *testcluster.Host) outsider.Trust {
	return outsider.Trust{Roots: at.Ctl("swarm", "ca"), Lists: at.Ctl("swarm", "ca", "crl")}
}

// revoked is what GnuTLS and OpenSSL say of a leaf whose issuing CA is revoked.
var revoked = []string{"is revoked", "unable to get certificate CRL"}

// With an offline root, a new issuing CA needs the root's file and passphrase, and outsiders then
// refuse the old CA as revoked. The root itself can be replaced with or without the file.
func TestOfflineRoot(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	d, c := newDesk(t), &six{Cluster: testcluster.New(t)}
	m, file, words := c.Host("m1"), d.path("root.pem"), "--passphrase-file="+d.write("words", "\ufeff"+canary+"\r\n")
	// A refused init leaves no file, which would block the next init.
	wantRefusal(t, m, "lifetime", "swarm", "init", "--root-out", file, words, "--cert-expiry", "9999d")
	m.CtlIn(canary+"\n", "swarm", "init", "--root-out", file)
	root := d.openssl("x509 -in root.pem")
	d.openssl("pkey -in root.pem -noout -passin pass:" + canary)
	wantRefusal(t, m, "--root-in FILE", "swarm", "ca", "--rotate-issuing")
	wantRefusal(t, m, "say where the new one is to be", "swarm", "ca", "--rotate")
	wantRefusal(t, m, "exists already", "swarm", "ca", "--rotate", "--root-out", file, words)
	wantRefusal(t, m, "passphrase", "swarm", "ca", "--rotate", "--root-in", file, "--passphrase-file", d.write("wrong", "other words"))
	first := chainOf(t, m) // This chain is under the issuing CA that m2 will know.
	documented(m).Accepts(t, first)

	if said := c.removeManager(t, m, "m2"); !strings.Contains(said, "--root-in FILE") {
		t.Errorf("node rm does not name the command:\n%s", said)
	}
	wantExposed(t, m, "--root-in FILE")
	m.Ctl("swarm", "ca", "--rotate", "--root-in", file, words)
	awaitUnder(t, m, root, m)
	wantReplaced(t, m)
	second := chainOf(t, m)
	documented(m).Accepts(t, second)
	documented(m).Refuses(t, first, revoked...)
	before := m.Ctl("swarm", "ca", "crl", "--root")
	if list, said, _ := m.Try("swarm", "ca", "crl", "--root", "--root-in", file, words); list == before || list != m.Ctl("swarm", "ca", "crl", "--root") || !strings.Contains(said, "good until") {
		t.Errorf("swarm ca crl --root-in = %s%s, want a new list that the cluster keeps, and its end", list, said)
	}
	documented(m).Refuses(t, first, revoked...)

	m.Ctl("swarm", "ca", "--rotate", "--root-in", file, "--root-out", d.path("next.pem"), words)
	awaitUnder(t, m, d.openssl("x509 -in next.pem"), m)
	documented(m).Accepts(t, chainOf(t, m))
	outsider.Trust{Roots: root, Lists: m.Ctl("swarm", "ca", "crl", "--cross-signed")}.Refuses(t, second, revoked...)
	d.openssl("verify -CAfile " + d.write("old.pem", root) + " -untrusted " + d.write("cross.pem", m.Ctl("swarm", "ca", "--cross-signed")) + " " + chainFile(m))
	wantRefusal(t, m, "is not that of the cluster's root", "swarm", "ca", "--rotate", "--root-in", file, words)
	// A lost file does not prevent a new root.
	awaitUnder(t, m, m.Ctl("swarm", "ca", "--rotate", "--store-root-key"), m)
}

// TestOwnCA: a cluster moves under a CA whose key it gets, and then under one that only signs its
// request.
func TestOwnCA(t *testing.T) {
	t.Parallel()
	d := newDesk(t)
	c, m, w := newPair(t)
	d.write("first.pem", m.Ctl("swarm", "ca"))
	documented(m).Accepts(t, chainOf(t, w))
	d.openssl("genrsa -traditional -aes128 -passout pass:words -out own.key 2048")
	own := d.openssl("req -x509 -key own.key -passin pass:words -subj /CN=Own -days 2900000")
	m.CtlIn("words", "swarm", "ca", "--rotate", "--ca-key", d.path("own.key"), "--ca-cert", d.write("own.pem", "\ufeffOur CA:\r\n"+strings.ReplaceAll(own, "\n", "\r\n")))
	awaitUnder(t, m, own, m, w)
	m.Ctl("swarm", "ca", "crl") // this root may sign none
	acceptsBoth := func() {
		t.Helper()
		trust := outsider.Trust{Roots: m.Ctl("swarm", "ca")}
		trust.Accepts(t, chainOf(t, m))
		trust.Accepts(t, chainOf(t, w))
	}
	acceptsBoth()
	d.openssl("verify -CAfile first.pem -untrusted " + d.write("cross.pem", m.Ctl("swarm", "ca", "--cross-signed")) + " " + chainFile(w))
	if out, _, _ := m.Try("status"); strings.Contains(out, "lasts longer") {
		t.Errorf("status warns of a root that ends in 8,000 years:\n%s", out)
	}

	d.openssl("req -x509 -newkey ed25519 -nodes -keyout top.key -out top.pem -subj /CN=Top -days 900")
	d.openssl("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-521 -nodes -keyout org.key -out org.pem -subj /CN=Org -days 800 -CA top.pem -CAkey top.key")
	sign := func(options string) string {
		d.write("issuing.csr", m.Ctl("swarm", "ca", "csr"))
		return d.write("issuing.pem", d.openssl("x509 -req -in issuing.csr -CA org.pem -CAkey org.key "+options))
	}
	wantRefusal(t, m, "-copy_extensions copy", "swarm", "ca", "install", sign(""), d.path("org.pem"))
	issuing := sign("-copy_extensions copy -days 20")
	wantRefusal(t, m, "give both", "swarm", "ca", "install", issuing)
	d.openssl("req -x509 -key top.key -out short.pem -subj /CN=Top -days 900 -addext basicConstraints=critical,CA:TRUE,pathlen:1")
	wantRefusal(t, m, `"Top" forbids`, "swarm", "ca", "install", d.path("short.pem"), issuing, d.path("org.pem"))
	m.Ctl("swarm", "ca", "install", d.path("top.pem"), issuing, d.path("org.pem"))
	org := d.openssl("x509 -in org.pem")
	awaitUnder(t, m, org, m, w)
	d.openssl("verify -CAfile top.pem -untrusted " + chainFile(w) + " " + chainFile(w))
	acceptsBoth()
	testcluster.AwaitOutput(t, m, "the issuing CA: its certificate is valid until", "status")

	c.removeManager(t, m, "m2")
	wantExposed(t, m, "swarm ca install")
	m.Ctl("swarm", "ca", "install", sign("-copy_extensions copy -days 700"))
	awaitUnder(t, m, org, m, w)
	wantReplaced(t, m)
}

// With the root in an HSM, removing a manager rotates the issuing CA, and the status hides the PIN.
// If the HSM is lost, the cluster reports the exposed CA and can move to a stored root.
func TestRootInHSM(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	uri, env, remove := softhsm.Token(t)
	c := &six{Cluster: testcluster.New(t)}
	c.Env = env
	m := c.Host("m1")
	m.Ctl("swarm", "init", "--root-kms", uri("first"))
	if said := c.removeManager(t, m, "m2"); !strings.Contains(said, "rotated the issuing CA") {
		t.Errorf("node rm with the HSM at hand:\n%s", said)
	}
	root := m.Ctl("swarm", "ca", "--rotate", "--root-kms", uri("second"))
	awaitUnder(t, m, root, m)
	documented(m).Accepts(t, chainOf(t, m))
	if out := m.Ctl("swarm", "ca", "--status"); !strings.Contains(out, "object=second") || strings.Contains(out, softhsm.PIN) {
		t.Errorf("swarm ca --status = %s, want the key without its PIN", out)
	}

	remove()
	wantRefusal(t, m, "HSM", "swarm", "ca", "--rotate-issuing")
	wantRefusal(t, m, "HSM", "swarm", "ca", "--rotate", "--root-kms", uri("third"))
	c.removeManager(t, m, "m3") // a join needs no HSM
	wantExposed(t, m, "--rotate-issuing")
	awaitUnder(t, m, root, m)
	awaitUnder(t, m, m.Ctl("swarm", "ca", "--rotate", "--store-root-key"), m)
	wantReplaced(t, m)
}
