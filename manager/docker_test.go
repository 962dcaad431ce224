package manager

import (
	"bufio"
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/dockertls"
	"warden/door"
	"warden/test/testca"
)

// dockerCluster is a cluster whose only manager serves Docker's API.
type dockerCluster struct {
	*cluster
	address string
	roots   *x509.CertPool
}

func newDockerCluster(t *testing.T, docker DockerConfig) dockerCluster {
	c := newClusterWith(t, func(cfg *Config) { cfg.Docker = docker })
	roots := x509.NewCertPool()
	for _, der := range must[*api.WhoAmIReply](t)(c.asRoot().WhoAmI(t.Context(), &api.WhoAmIRequest{})).DockerCas {
		roots.AddCert(must[*x509.Certificate](t)(x509.ParseCertificate(der)))
	}
	return dockerCluster{c, docker.Listen, roots}
}

// dockerConn is one connection of a Docker client.
type dockerConn struct {
	t *testing.T
	*tls.Conn
	from *bufio.Reader
}

// open connects with the certificate, which may be nil.
func (c dockerCluster) open(t *testing.T, cert *tls.Certificate, change ...func(*tls.Config)) dockerConn {
	t.Helper()
	await(t, "the port is open", func() bool { return c.first.m.docker.address.Load() != nil })
	cfg := &tls.Config{RootCAs: c.roots}
	if cert != nil {
		cfg.Certificates = []tls.Certificate{*cert}
	}
	for _, f := range change {
		f(cfg)
	}
	conn := must[*tls.Conn](t)(tls.Dial("tcp", c.address, cfg))
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	return dockerConn{t, conn, bufio.NewReader(conn)}
}

func (c dockerConn) send(request, body string) *http.Response {
	c.t.Helper()
	fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: manager\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body)
	return must[*http.Response](c.t)(http.ReadResponse(c.from, nil))
}

// want makes a request, and checks whether it succeeds, and that the answer contains the words.
func (c dockerConn) want(request, body string, ok bool, words string) {
	c.t.Helper()
	response := c.send(request, body)
	answer := must[[]byte](c.t)(io.ReadAll(response.Body))
	if (response.StatusCode < 300) != ok || !strings.Contains(string(answer), words) || !json.Valid(answer) {
		c.t.Errorf("%s = %s %s, want success: %t, with %q", request, response.Status, answer, ok, words)
	}
}

// follow opens a stream of events, and returns a function that waits for the connection's end.
func (c dockerConn) follow() (ended func()) {
	c.t.Helper()
	if response := c.send("GET /events", ""); response.StatusCode != http.StatusOK {
		c.t.Fatalf("GET /events = %s", response.Status)
	}
	return func() {
		c.t.Helper()
		if _, err := io.Copy(io.Discard, c.from); err != nil && strings.Contains(err.Error(), "timeout") {
			c.t.Error("the connection is still open")
		}
	}
}

func (c dockerCluster) selfSigned(key crypto.Signer) *tls.Certificate {
	return must[*tls.Certificate](c.t)(door.SelfSigned(key))
}

// export exports a key with the key of a login.
func (c dockerCluster) export(login crypto.Signer, ttl time.Duration) (*tls.Certificate, *api.OperatorKey) {
	key, cc := c.newKey(), c.connect(c.first, login)
	defer cc.Close()
	hash := must[[32]byte](c.t)(ca.KeyHash(key.Public()))
	reply := must[*api.ExportKeyReply](c.t)(api.NewControlClient(cc).ExportKey(c.t.Context(), &api.ExportKeyRequest{Hash: hash[:], TtlNs: int64(ttl)}))
	return c.selfSigned(key), reply.Key
}

func (c dockerCluster) update(r *api.UpdateOperatorRequest) {
	must[*api.ChangeReply](c.t)(c.asRoot().UpdateOperator(c.t.Context(), r))
}

// wantAudited waits for the record of a secret that the operator has created with this key.
func (c dockerCluster) wantAudited(name, key string) {
	c.awaitRecord(key, func(r *api.AuditRecord) bool {
		return r.Action == "create secret" && r.Code == "" && r.ActorName == name && r.KeyId == key &&
			strings.HasPrefix(r.Address, "127.") && r.Via == c.first.id
	})
}

const aSecret = `{"Name":"s","Data":"eA=="}`

// The Docker port opens once it is free, and serves operators over mutual TLS within their grants
// and limits. A connection ends when its key expires or is removed, or its operator's grants
// change.
func TestDockerPort(t *testing.T) {
	t.Parallel()
	// Another program has the port at first.
	taken := must[net.Listener](t)(net.Listen("tcp", newAddress()))
	c := newDockerCluster(t, DockerConfig{Listen: taken.Addr().String()})
	await(t, "the manager reports the port", func() bool { return strings.Contains(warden.HintOf(c.first.m.DockerTrouble()), "--docker-listen") })
	taken.Close()

	viewer, admin := c.login(c.invite("vera", "viewer")), c.login(c.invite("ada", "admin"))
	exported, record := c.export(admin, 0)
	vera := c.open(t, c.selfSigned(viewer), func(cfg *tls.Config) { cfg.ServerName, cfg.NextProtos = "first", []string{"h2", "http/1.1"} })
	vera.want("GET /nodes", "", true, `"first"`)
	vera.want("POST /secrets/create", aSecret, false, "vera may not create secrets")
	c.open(t, exported, func(cfg *tls.Config) { cfg.MaxVersion = tls.VersionTLS12 }).want("POST /secrets/create", aSecret, true, "ID")
	c.wantAudited("ada", record.Id)
	if err := c.first.m.DockerTrouble(); err != nil {
		t.Errorf("DockerTrouble = %v after the port was freed", err)
	}

	t.Run("Refusals", func(t *testing.T) {
		for words, cert := range map[string]*tls.Certificate{
			"sent no certificate": nil, "context export --docker": c.selfSigned(c.newKey()), "trusts no CA": c.first.cert,
		} {
			for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
				c.open(t, cert, func(cfg *tls.Config) { cfg.MaxVersion = version }).want("GET /nodes", "", false, words)
			}
		}
		plain := must[net.Conn](t)(net.Dial("tcp", c.address))
		defer plain.Close()
		io.WriteString(plain, "GET /nodes HTTP/1.1\r\nHost: manager\r\n\r\n")
		if answer, _ := io.ReadAll(plain); !strings.Contains(string(answer), "only TLS") {
			t.Errorf("a request without TLS got %q", answer)
		}
		// The certificate is public, so only the proof of its key may count.
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			conn, err := tls.Dial("tcp", c.address, &tls.Config{RootCAs: c.roots, MaxVersion: version, Certificates: []tls.Certificate{{Certificate: exported.Certificate, PrivateKey: c.newKey()}}})
			if err == nil {
				io.WriteString(conn, "GET /nodes HTTP/1.1\r\nHost: manager\r\n\r\n")
				_, err = conn.Read(make([]byte, 1))
				conn.Close()
			}
			if err == nil {
				t.Errorf("a certificate with another key got an answer over %s", tls.VersionName(version))
			}
		}
	})

	t.Run("Limits", func(t *testing.T) {
		for range 1100 { // more than the handshakes that the port keeps
			defer must[net.Conn](t)(net.Dial("tcp", c.address)).Close()
		}
		busy := c.login(c.invite("busy", "viewer"))
		for range 64 {
			c.open(t, c.selfSigned(busy)).want("GET /nodes", "", true, "first")
		}
		c.open(t, c.selfSigned(busy)).want("GET /nodes", "", false, "which is the limit")
		_, err := api.NewControlClient(c.connect(c.first, busy)).WhoAmI(t.Context(), &api.WhoAmIRequest{})
		wantRefusal(t, "a call at the operators' door", err, warden.CodeLimited, "64 connections")
		c.open(t, exported).want("GET /nodes", "", true, "first")
	})

	t.Run("Cuts", func(t *testing.T) {
		gone := c.selfSigned(c.login(c.invite("gone", "viewer")))
		brief, _ := c.export(admin, 3*time.Second)
		expiring := c.open(t, brief)
		expiring.send("GET /events", "") // On a slow machine, the key has already expired.
		streams := []func(){c.open(t, gone).follow(), c.open(t, c.selfSigned(viewer)).follow(), c.open(t, exported).follow()}
		must[*api.ChangeReply](t)(c.asRoot().RemoveOperator(t.Context(), &api.ReferenceRequest{Reference: "gone"}))
		c.update(&api.UpdateOperatorRequest{Reference: "vera", Add: []*api.Grant{{Role: "auditor"}}})
		if _, err := io.Copy(io.Discard, expiring.from); err != nil && strings.Contains(err.Error(), "timeout") {
			t.Error("the connection has outlived its key")
		}
		c.open(t, brief).want("GET /nodes", "", false, "exported key of operator ada expired")
		c.update(&api.UpdateOperatorRequest{Reference: "ada", RemoveKeys: []string{record.ParentId}})
		for _, ended := range streams {
			ended()
		}
		c.open(t, gone).want("GET /nodes", "", false, "no operator")
		c.open(t, exported).want("GET /nodes", "", false, "no operator")
		c.open(t, c.selfSigned(viewer)).want("GET /nodes", "", true, "first")
	})
}

func TestDockerPortWithOwnCA(t *testing.T) {
	t.Parallel()
	root, address := testca.New(t, "root"), newAddress()
	ip, _, _ := net.SplitHostPort(address)
	dir := root.Issue("first", testca.Server(ip)).Folder(root)
	paths := dockertls.Paths{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
	c := newDockerCluster(t, DockerConfig{Listen: address, Files: must[*dockertls.Files](t)(dockertls.Open(paths, slog.New(slog.DiscardHandler)))})
	alice, bob := root.Issue("Alice").TLS(), root.Issue("Bob").TLS()

	c.open(t, alice).want("GET /nodes", "", false, "--subject-add 'CN=alice,O=acme'")
	must[*api.ChangeReply](t)(c.asRoot().CreateOperator(t.Context(), &api.CreateOperatorRequest{
		Name: "alice", Grants: []*api.Grant{{Role: "admin"}}, Subjects: []string{"/O=Acme/CN=Alice", "CN=Bob, O=Acme"},
	}))
	c.open(t, alice).want("POST /secrets/create", aSecret, true, "ID")
	c.wantAudited("alice", "CN=alice,O=acme")
	c.open(t, testca.New(t, "root").Issue("Alice").TLS()).want("GET /nodes", "", false, "no valid chain")
	c.open(t, testca.New(t, "Alice").TLS()).want("GET /nodes", "", false, "no operator")
	c.open(t, c.selfSigned(c.login(c.invite("vera", "viewer")))).want("GET /nodes", "", true, "first")

	unbound, distrusted := c.open(t, bob).follow(), c.open(t, alice).follow()
	c.update(&api.UpdateOperatorRequest{Reference: "alice", RemoveSubjects: []string{"O=ACME,CN=bob"}})
	unbound()
	c.open(t, bob).want("GET /nodes", "", false, "no operator has its subject")

	renewed := root.Issue("first", testca.Server(ip))
	testca.Replace(t, paths.Cert, renewed.CertPEM())
	testca.Replace(t, paths.Key, renewed.KeyPEM())
	testca.Replace(t, paths.CA, testca.New(t, "other").CertPEM())
	await(t, "the manager presents the new certificate", func() bool {
		conn := c.open(t, nil)
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].Equal(renewed.Cert) && !c.first.m.cfg.Docker.Files.Trusts(door.Voucher{Anchor: sha256.Sum256(root.Cert.Raw)})
	})
	c.open(t, alice).want("GET /nodes", "", false, "no valid chain")
	c.first.m.doors.Rejudge("") // The door would do so within ten seconds.
	distrusted()
}

func TestSubjectsEndWithTheirCertificate(t *testing.T) {
	end := time.Now()
	record := &api.Operator{Subjects: []string{"CN=a"}}
	o := door.Operator{Voucher: door.Voucher{Subject: "CN=a", NotAfter: end}, Grants: api.GrantsText(nil)}
	if before, at := judgeBinding(record, o, end.Add(-1)), judgeBinding(record, o, end); before != nil || warden.CodeOf(at) != warden.CodeExpired {
		t.Errorf("judgeBinding = %v before the expiry and %v at the expiry, want nil and [expired]", before, at)
	}
}
