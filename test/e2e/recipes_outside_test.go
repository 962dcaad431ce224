package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden/internal/shellword"
	"warden/test/bed"
	"warden/test/testcluster"
)

// TestRecipesWithOutsideServers deploys two recipes of examples/ unchanged.
func TestRecipesWithOutsideServers(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.Need(t, "nginx", "curl", "openssl", "lego", "pebble", "pebble-challtestsrv")
	testcluster.TakeSlot(t)
	b := bed.New(t)
	s := &outsideStory{outside: b.Client("outside"), m: b.Hosts([]string{"m1"})[0], dir: t.TempDir(),
		image: "docker-archive:" + exampleArchive(t, "acme")}
	s.m.Ctl("swarm", "init", "--availability", "active")
	s.makeCertificate(t, "IP:"+s.outside.IP)
	var stories sync.WaitGroup
	stories.Go(func() { t.Run("acme", s.acme) })
	stories.Go(func() { t.Run("outside-store", s.store) })
	stories.Wait()
}

// outsideStory is a cluster of one node, and a machine outside with servers and clients.
type outsideStory struct {
	m, outside *bed.Host
	image      string
	dir        string // has cert.pem and key.pem for the outside servers
	ca         string // the text of cert.pem
}

// makeCertificate makes the certificate of the outside servers, with these alternative names.
func (s *outsideStory) makeCertificate(t *testing.T, names string) {
	s.run(t, "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=outside -keyout key.pem -out cert.pem "+
		"-addext subjectAltName="+names)
	ca, err := os.ReadFile(filepath.Join(s.dir, "cert.pem"))
	if err != nil {
		t.Fatal(err)
	}
	s.ca = string(ca)
}

// run runs a command line on the outside machine.
func (s *outsideStory) run(t *testing.T, line string) {
	t.Helper()
	if _, err := s.outside.Run("env", "--chdir", s.dir, "sh", "-c", line); err != nil {
		t.Fatal(err)
	}
}

// ctl runs wardenctl on the node.
func (s *outsideStory) ctl(t *testing.T, args ...string) string {
	t.Helper()
	out, stderr, code := s.m.Try(args...)
	if code != 0 {
		t.Fatalf("wardenctl %s = exit %d\n%s%s", strings.Join(args, " "), code, out, stderr)
	}
	return strings.TrimSpace(out)
}

// deploy deploys a recipe with the variables, and wants the exit code and a text in the output.
func (s *outsideStory) deploy(t *testing.T, recipe, stack string, code int, want string, variables ...string) {
	t.Helper()
	dir, err := filepath.Abs("../../examples/" + recipe)
	if err != nil {
		t.Fatal(err)
	}
	line := "env"
	for _, v := range variables {
		line += " " + shellword.Quote(v)
	}
	out := shell(t, s.m, dir, line+" wardenctl stack deploy --resolve-image never -c stack.yml "+stack+" 2>&1; echo exit $?")
	if t.Logf("stack deploy %s:\n%s", stack, out); !strings.HasSuffix(out, fmt.Sprintf("exit %d\n", code)) || !strings.Contains(out, want) {
		t.Fatalf("the deploy lacks exit %d or %q", code, want)
	}
}

// secret returns a column of `secret ls`.
func (s *outsideStory) secret(t *testing.T, name, column string) string {
	t.Helper()
	return s.ctl(t, "secret", "ls", "--filter", "name="+name, "--format", "{{."+column+"}}")
}

// awaitSuccesses waits until n further rounds of the job have succeeded.
func (s *outsideStory) awaitSuccesses(t *testing.T, job string, n int) {
	t.Helper()
	seen := map[string]bool{}
	testcluster.AwaitTrue(t, "rounds of "+job, func() bool {
		seen[s.ctl(t, "service", "inspect", "--format", "{{.Rounds.SucceededAt}}", job)] = true
		return len(seen) > n
	})
}

func (s *outsideStory) showLogsOnFailure(t *testing.T, services ...string) {
	t.Cleanup(func() {
		for _, service := range services {
			if t.Failed() {
				logs, _, _ := s.m.Try("service", "logs", "--tail", "30", service)
				t.Logf("the logs of %s:\n%s", service, logs)
			}
		}
	})
}

// transport dials an address from the outside machine for each request, and trusts only the PEM
// text.
func (s *outsideStory) transport(address, root string) *http.Transport {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(root))
	return &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(context.Context, string, string) (net.Conn, error) { return s.outside.Dial(address, limit) }}
}

// get asks through that transport, and returns the body and the server's certificate.
func (s *outsideStory) get(address, url, root string) (string, *x509.Certificate, error) {
	client := http.Client{Timeout: limit, Transport: s.transport(address, root)}
	r, err := client.Get(url)
	if err != nil {
		return "", nil, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	if err == nil && r.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s = %s", url, r.Status)
	}
	return string(body), r.TLS.PeerCertificates[0], err
}

// startPebble starts an ACME server that finds the node under every name, and that reuses each
// valid authorization. It returns the root of the certificates. The servers end with the outside
// machine.
func (s *outsideStory) startPebble(t *testing.T) (root string) {
	s.run(t, `echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "certificate": "cert.pem",
		"privateKey": "key.pem", "httpPort": 80, "tlsPort": 443, "certificateValidityPeriod": 7776000}}' >pebble.json
		pebble-challtestsrv -defaultIPv4 `+s.m.IP+` -defaultIPv6 '' -http01 '' -https01 '' -tlsalpn01 '' >dns.log 2>&1 &
		PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 PEBBLE_AUTHZREUSE=100 pebble -config pebble.json -dnsserver 127.0.0.1:8053 >pebble.log 2>&1 &`)
	address := s.outside.IP + ":15000"
	testcluster.Await(t, limit, func() (err error) {
		root, _, err = s.get(address, "https://"+address+"/roots/0", s.ca)
		return err
	})
	return root
}

// limitOrders puts a proxy on port 14001 before the CA. The proxy refuses an order as Let's Encrypt
// does at its rate limit, once the returned number of orders is used up.
func (s *outsideStory) limitOrders(t *testing.T) (left *atomic.Int64) {
	left = new(atomic.Int64)
	left.Store(math.MaxInt64)
	address := s.outside.IP + ":14000"
	pebble := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: address})
	pebble.Transport = s.transport(address, s.ca)
	s.serveTLS(t, ":14001", &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/order-plz" || left.Add(-1) >= 0 {
			pebble.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(w, `{"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates already issued", "status": 429}`)
	})})
	return left
}

// serveTLS runs the server on the outside machine until the test ends.
func (s *outsideStory) serveTLS(t *testing.T, address string, server *http.Server) {
	l, err := s.outside.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	// ends with Close
	serving.Go(func() { _ = server.ServeTLS(l, filepath.Join(s.dir, "cert.pem"), filepath.Join(s.dir, "key.pem")) })
	t.Cleanup(func() { server.Close(); serving.Wait() })
}

// failNextChallenge points the domain at the CA's own closed port, until a challenge has failed.
func (s *outsideStory) failNextChallenge(t *testing.T) {
	s.run(t, `point() { curl -fsS -d "{\"ip\": \"$1\"}" http://127.0.0.1:8055/set-default-ipv4; }
		point 127.0.0.1 || exit
		(until grep -q INVALID pebble.log; do sleep 0.2; done; point `+s.m.IP+`) >/dev/null 2>&1 &`)
}

func (s *outsideStory) acme(t *testing.T) {
	s.showLogsOnFailure(t, "site_acme", "site_http", "site_https")
	root, ordersLeft := s.startPebble(t), s.limitOrders(t)
	settings := []string{"NGINX_IMAGE=" + s.image, "LEGO_IMAGE=" + s.image, "DOMAIN=WWW.bücher.test",
		"EMAIL=admin@example.test", "ACME_SERVER=https://" + s.outside.IP + ":14001/dir", "ACME_CA=" + s.ca}
	deploy := func(want string, variables ...string) {
		t.Helper()
		s.deploy(t, "acme", "site", 0, want, append(variables, settings...)...)
	}
	var served atomic.Pointer[x509.Certificate]
	var seen sync.Map // After a reload, the old workers of nginx answer for another moment.
	ask := func() error {
		_, leaf, err := s.get(s.m.IP+":443", "https://www.xn--bcher-kva.test/", root)
		if err != nil {
			return err
		}
		if _, old := seen.LoadOrStore(string(leaf.Raw), true); !old {
			served.Store(leaf)
		}
		return nil
	}
	versions := func(want string) {
		t.Helper()
		if got := s.secret(t, "site_tls", "Version") + " " + s.secret(t, "site_account", "Version"); got != want {
			t.Fatalf("the versions of the certificate and the account = %s, want %s", got, want)
		}
	}
	var replaced []*x509.Certificate
	// statuses checks the CA's status of each replaced certificate, and then of the present one.
	statuses := func(want ...string) {
		t.Helper()
		for i, leaf := range append(slices.Clip(replaced), served.Load()) {
			address := s.outside.IP + ":15000"
			got, _, err := s.get(address, fmt.Sprintf("https://%s/cert-status-by-serial/%x", address, leaf.SerialNumber), s.ca)
			if !strings.Contains(got, `"`+want[i]+`"`) {
				t.Errorf("the status of certificate %d = %s, %v, want %s", i+1, got, err, want[i])
			}
		}
	}
	// renewed waits until nginx serves a certificate with another key than before.
	renewed := func(renew func()) {
		t.Helper()
		old := served.Load()
		replaced = append(replaced, old)
		renew()
		testcluster.Until(t, "a certificate with a new key", func() bool {
			return string(served.Load().RawSubjectPublicKeyInfo) != string(old.RawSubjectPublicKeyInfo)
		})
	}

	// lego would order a certificate for another name.
	s.deploy(t, "acme", "site", 1, "`wardenctl service logs site_acme`", append(settings, "DOMAIN=WWW.BÜCHER.test")...)
	testcluster.AwaitOutput(t, s.m, `the domain has "Ü"`, "service", "logs", "site_acme")

	began := time.Now()
	deploy("created service site_https")
	testcluster.Await(t, limit, ask)
	t.Logf("nginx served the first certificate %s after the deploy began", time.Since(began).Round(100*time.Millisecond))
	if expires := s.secret(t, "site_tls", "Expires"); !regexp.MustCompile(`^in (89 days|90 days|2 months|3 months)$`).MatchString(expires) {
		t.Errorf("secret ls says that a certificate for 90 days expires %q", expires)
	}
	deploy("nothing changed")
	task := s.ctl(t, "service", "ps", "-q", "site_https")

	var load sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer load.Wait()
	defer stop()
	load.Go(func() {
		requests := 0
		for tick := time.Tick(loadPause); ctx.Err() == nil; <-tick {
			if requests++; !t.Failed() {
				if err := ask(); err != nil {
					t.Errorf("request %d has failed: %v", requests, err)
				}
			}
		}
		t.Logf("the load has sent %d requests", requests)
	})

	deploy("updated service site_acme", "CHECK_EVERY=1s")
	s.awaitSuccesses(t, "site_acme", 2)
	versions("1 1")
	deploy("updated service site_acme") // Further scheduled rounds would displace the logs.
	renewed(func() { s.ctl(t, "secret", "rotate", "--job", "site_tls") })
	versions("2 1")
	statuses("Valid", "Valid")
	out, stderr, _ := s.m.Try("service", "logs", "site_acme")
	if log := out + stderr; !strings.Contains(log, "Trying to solve") || strings.Contains(log, "already valid") {
		t.Errorf("want a challenge for each certificate, so that the account's key alone gets none:\n%s", log)
	}
	// evict runs the round of an eviction with so many orders left, and wants words in its errors.
	evict := func(orders int64, words ...string) {
		t.Helper()
		ordersLeft.Store(orders)
		defer ordersLeft.Store(math.MaxInt64)
		_, stderr, _ := s.m.Try("secret", "rotate", "--timeout", "3m", "--job", "--compromised", "site_tls")
		t.Log(stderr)
		wantWords(t, "the errors of the round", stderr, words...)
	}
	const limited = "rateLimited :: too many certificates already issued"
	evict(0, "NOT REVOKED: the present certificate stays in use", limited)
	status, _, _ := s.m.Try("status")
	wantWords(t, "the status at the rate limit", status, "NOT REVOKED", limited)
	statuses("Revoked", "Valid")
	renewed(func() {
		s.failNextChallenge(t)
		shell(t, s.m, "/", "wardenctl secret rotate --timeout 3m --job --compromised site_tls")
	})
	testcluster.AwaitOutput(t, s.m, "the order has failed; trying once more", "service", "logs", "site_acme")
	versions("3 2")
	statuses("Revoked", "Revoked", "Valid")
	testcluster.AwaitOutput(t, s.m, "the earlier certificates are revoked", "service", "logs", "site_acme")

	// The CA does not know this key, as if a thief had changed the account's key. pebble lets no
	// other account revoke.
	const unknownKey = "openssl ecparam -name prime256v1 -genkey -noout | wardenctl secret rotate site_account -"
	shell(t, s.m, "/", unknownKey)
	renewed(func() { evict(2, "job site_acme has reported a problem: NOT REVOKED: 1 of the earlier certificates") })
	statuses("Revoked", "Revoked", "Valid", "Valid")
	testcluster.AwaitOutput(t, s.m, "BEGIN CERTIFICATE", "service", "logs", "site_acme")
	// An unknown key, as after a change of the CA, is replaced once.
	shell(t, s.m, "/", unknownKey)
	renewed(func() { deploy("updated service site_acme", "CHECK_EVERY=1s", "RENEW_DAYS=91") })
	if got := s.secret(t, "site_account", "Version"); got != "6" {
		t.Errorf("the account has version %s after a renewal on schedule, want 6", got)
	}
	if now := s.ctl(t, "service", "ps", "-q", "site_https"); now != task {
		t.Errorf("nginx has the tasks %q, want only its first task %s", now, task)
	}
	if log, _ := os.ReadFile(filepath.Join(s.dir, "pebble.log")); !strings.Contains(string(log), "validate w/ HTTP: http://www.xn--bcher-kva.test:80/") {
		t.Errorf("pebble has not validated the domain over HTTP:\n%s", log)
	}
	stop()
	load.Wait()

	// A value that somebody stores by hand lacks the job's list, and this CA cannot revoke it.
	deploy("updated service site_acme")
	shell(t, s.m, s.dir, "cat cert.pem key.pem | wardenctl secret rotate site_tls -")
	for range 3 { // Each round begins while nginx still knows the task of the round before.
		s.ctl(t, "secret", "rotate", "--job", "site_tls")
	}
	evict(1, "the order for a second attempt has failed too: "+limited, "MAYBE NOT REVOKED")
	s.ctl(t, "stack", "rm", "site")
	if left := s.secret(t, "site_", "Name"); left != "" {
		t.Errorf("stack rm has left the secrets %q", left)
	}
}

// serveValue starts a store that gives its value only to the job of the stack "shop". The result
// sets the status and the body of the store's answers.
func (s *outsideStory) serveValue(t *testing.T) (set func(status int, body string)) {
	s.ctl(t, "identity", "rotate")
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM([]byte(s.ctl(t, "identity", "bundle")))
	var answer atomic.Pointer[func(http.ResponseWriter)]
	server := &http.Server{TLSConfig: &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: clients},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if ids := r.TLS.PeerCertificates[0].URIs; len(ids) != 1 || ids[0].Path != "/zone/default/service/shop_copy" {
				t.Errorf("the store's client has the IDs %v, want that of shop_copy", ids)
			}
			(*answer.Load())(w)
		})}
	s.serveTLS(t, ":8200", server)
	return func(status int, body string) {
		answer.Store(new(func(w http.ResponseWriter) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}))
	}
}

func (s *outsideStory) store(t *testing.T) {
	s.showLogsOnFailure(t, "shop_copy")
	set := s.serveValue(t)
	deploy := func(code int, want string) {
		t.Helper()
		s.deploy(t, "outside-store", "shop", code, want, "CURL_IMAGE="+s.image, "APP_IMAGE="+s.image, "COPY_EVERY=1s",
			"STORE_URL=https://"+s.outside.IP+":8200/value", "STORE_CA="+s.ca)
	}
	has := func(value, version string) {
		t.Helper()
		testcluster.AwaitOutput(t, s.m, "^"+value+"$", "service", "exec", "shop_app", "cat", "/run/secrets/value")
		if got := s.secret(t, "shop_value", "Version"); got != version {
			t.Fatalf("the secret has version %s, want %s", got, version)
		}
	}
	reported := func() bool {
		out, stderr, _ := s.m.Try("status")
		return regexp.MustCompile(`job shop_copy: the last .* failed`).MatchString(out + stderr)
	}

	set(http.StatusFound, "the page of a redirect")
	deploy(1, "waiting for job shop_copy: the round has failed")
	set(http.StatusOK, "first")
	deploy(0, "created service shop_app")
	s.awaitSuccesses(t, "shop_copy", 2)
	has("first", "1")
	set(http.StatusOK, "second")
	has("second", "2")

	set(http.StatusForbidden, "the page of a refusal")
	testcluster.AwaitTrue(t, "status reports the job", reported)
	testcluster.AwaitTrue(t, "the job's log has the refusal", func() bool {
		_, stderr, _ := s.m.Try("service", "logs", "shop_copy")
		return strings.Contains(stderr, "the status 403")
	})
	has("second", "2")
	set(http.StatusOK, "third")
	s.ctl(t, "secret", "rotate", "--job", "shop_value")
	if has("third", "3"); reported() {
		t.Error("status still reports the job")
	}
}
