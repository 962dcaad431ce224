package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warden/test/companytest"
	"warden/test/testcluster"
)

const companyDomain = "shop.example.org"

// A companySite is a company and its cluster, which has the managers m1 and m2 and the workers w1
// and w2. Each nginx runs on w1, and has the name SERVICE.shop.example.org.
type companySite struct {
	t         *testing.T
	company   *companytest.Company
	m1, w1    *testcluster.Host
	dir       string
	lists     string            // the address at which m1 serves revocation lists
	addresses map[string]string // of each nginx
	signed    []*x509.Certificate
}

func newCompanySite(t *testing.T) *companySite {
	testcluster.Root(t)
	testcluster.Need(t, "nginx", "openssl")
	c := testcluster.New(t)
	s := &companySite{t: t, company: companytest.New(t, time.Now()), dir: t.TempDir(),
		lists: testcluster.Address(9378), addresses: map[string]string{}}
	s.m1, s.w1 = c.Host("m1", "--crl", s.lists), c.Host("w1")
	s.m1.Ctl("swarm", "init")
	s.w1.Join(s.m1.Token("worker"), s.m1)
	c.Host("w2").Join(s.m1.Token("worker"), s.m1)
	c.Host("m2").Join(s.m1.Token("manager"), s.m1)
	testcluster.AwaitOutput(t, s.m1, "Reachable", "node", "ls")
	s.m1.Ctl("zone", "update", "--identity-dns-add", "*."+companyDomain, "default")
	return s
}

// sign lets the company sign the output of `identity company csr`.
func (s *companySite) sign(flags ...string) *x509.Certificate {
	s.t.Helper()
	csr := s.m1.Ctl(append([]string{"identity", "company", "csr"}, flags...)...)
	cert := s.company.SignWithOpenSSL(s.t, []byte(csr))
	s.signed = append(s.signed, cert)
	return cert
}

// installP7B installs a CA from one file with its whole chain, as Microsoft's CAs return it.
func (s *companySite) installP7B(ca *x509.Certificate) {
	s.t.Helper()
	chain, p7b := s.writePEM("chain.pem", s.company.Root, ca, s.company.Issuing), filepath.Join(s.dir, "certnew.p7b")
	if err := openSSL("crl2pkcs7", "-nocrl", "-certfile", chain, "-outform", "DER", "-out", p7b); err != nil {
		s.t.Fatal(err)
	}
	s.m1.Ctl("identity", "company", "install", p7b)
}

// install installs a further CA from standard input, as a scheduled job does.
func (s *companySite) install(ca *x509.Certificate) {
	s.t.Helper()
	s.m1.CtlIn(string(companytest.PEM(ca.Raw)), "identity", "company", "install", "-")
}

func (s *companySite) createNginx(service string, flags ...string) {
	s.t.Helper()
	conf := strings.NewReplacer(
		"ssl_certificate /run/secrets/tls.pem", "ssl_certificate /run/identity/company.pem",
		"ssl_certificate_key /run/secrets/tls.pem", "ssl_certificate_key /run/identity/key.pem").Replace(nginxTLS)
	s.addresses[service] = testcluster.Address(8443)
	s.m1.CtlIn(fmt.Sprintf(conf, s.addresses[service], "hello"), "config", "create", service+".conf", "-")
	s.m1.Ctl(slices.Concat([]string{"service", "create", "--detach", "--name", service, "--network", "host",
		"--constraint", "node.hostname==w1", "--identity-dns", service + "." + companyDomain, "--config", service + ".conf"},
		flags, []string{"host", "nginx", "-e", "stderr", "-c", "/" + service + ".conf"})...)
}

// call sends a request over a new connection, and returns the verified chain. The client trusts
// only the company's root.
func (s *companySite) call(service, address string) ([]*x509.Certificate, error) {
	roots := x509.NewCertPool()
	roots.AddCert(s.company.Root)
	config := &tls.Config{RootCAs: roots, ServerName: service + "." + companyDomain}
	response, _, err := fetchOnce("https://"+address, config)
	if err != nil {
		return nil, err
	}
	return response.TLS.VerifiedChains[0], nil
}

// fetchOnce gets a URL over a new connection, and returns an error unless the status is 200.
func fetchOnce(url string, config *tls.Config) (response *http.Response, body []byte, err error) {
	client := http.Client{Timeout: limit, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	response, err = client.Get(url)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("GET %s = %s: %s", url, response.Status, body)
	}
	return response, body, err
}

// keepCalling calls a service until end is called. A failed call fails the test.
func (s *companySite) keepCalling(service string) (end func()) {
	address, stop := s.addresses[service], make(chan struct{})
	var caller sync.WaitGroup
	caller.Go(func() {
		pace := time.NewTicker(100 * time.Millisecond)
		defer pace.Stop()
		for calls := 1; ; calls++ {
			if _, err := s.call(service, address); err != nil {
				s.t.Errorf("call %d of %s failed at %s: %v", calls, service, time.Now().Format(time.StampMilli), err)
				return
			}
			select {
			case <-pace.C:
			case <-stop:
				s.t.Logf("%s has answered all %d calls", service, calls)
				return
			}
		}
	})
	end = sync.OnceFunc(func() {
		close(stop)
		caller.Wait()
	})
	s.t.Cleanup(end)
	return end
}

// awaitServed waits until a service serves a wanted leaf of the CA, and returns that leaf.
func (s *companySite) awaitServed(service string, ca *x509.Certificate, isWanted func(*x509.Certificate) bool) *x509.Certificate {
	s.t.Helper()
	var leaf *x509.Certificate
	err := testcluster.Poll(2*limit, time.Second, func() error {
		chain, err := s.call(service, s.addresses[service])
		if err != nil {
			return err
		}
		leaf = chain[0]
		if !chain[1].Equal(ca) || !isWanted(leaf) {
			return fmt.Errorf("%s still serves a leaf of the CA %s, valid until %s; want another leaf of the CA %s",
				service, serialOf(chain[1]), leaf.NotAfter, serialOf(ca))
		}
		return nil
	})
	if err != nil {
		status, _, _ := s.m1.Try("status")
		logs, stderr, _ := s.m1.Try("service", "logs", service)
		s.t.Fatalf("%v\n%s%s%s%s", err, status, s.m1.Ctl("service", "ps", "--no-trunc", service), logs, stderr)
	}
	s.wantSeparateBundle(service)
	return leaf
}

// awaitLeaf waits until a service serves a leaf of the CA other than old, which may be nil.
func (s *companySite) awaitLeaf(service string, ca, old *x509.Certificate) *x509.Certificate {
	s.t.Helper()
	return s.awaitServed(service, ca, func(leaf *x509.Certificate) bool { return !leaf.Equal(old) })
}

func (s *companySite) awaitEveryServer(ca *x509.Certificate) {
	s.t.Helper()
	for service := range s.addresses {
		s.awaitLeaf(service, ca, nil)
	}
}

// evict removes a node as compromised, and returns the report. The eviction replaces the workload
// CA, so evict waits until web serves a new leaf of the company CA.
func (s *companySite) evict(node string, ca *x509.Certificate) (report string) {
	s.t.Helper()
	oldLeaf, oldWorkloadCA := s.taskFile("web", "company.pem")[0], s.taskFile("web", "bundle.pem")[0]
	report = s.m1.Ctl("node", "rm", "--compromised", node)
	testcluster.Await(s.t, 2*limit, func() error {
		if slices.ContainsFunc(s.taskFile("web", "bundle.pem"), oldWorkloadCA.Equal) {
			return fmt.Errorf("after the eviction of %s, bundle.pem still has the old workload CA", node)
		}
		return nil
	})
	s.awaitServed("web", ca, func(leaf *x509.Certificate) bool {
		return !leaf.Equal(oldLeaf) && leaf.Equal(s.taskFile("web", "company.pem")[0])
	})
	return report
}

// taskFile returns the certificates in a file of the service's task.
func (s *companySite) taskFile(service, name string) (certs []*x509.Certificate) {
	s.t.Helper()
	text := testcluster.AwaitSuccess(s.t, s.m1, "service", "exec", service, "cat", "/run/identity/"+name)
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			s.t.Fatalf("%s of %s: %v", name, service, err)
		}
		certs = append(certs, cert)
	}
	if len(certs) == 0 {
		s.t.Fatalf("%s of %s = %q, want certificates", name, service, text)
	}
	return certs
}

// wantSeparateBundle checks that a task's bundle has no CA of the company.
func (s *companySite) wantSeparateBundle(service string) {
	s.t.Helper()
	ofCompany := append([]*x509.Certificate{s.company.Root, s.company.Issuing}, s.signed...)
	for _, cert := range s.taskFile(service, "bundle.pem") {
		if slices.ContainsFunc(ofCompany, cert.Equal) {
			s.t.Errorf("the bundle.pem of %s has %q, want no CA of the company", service, cert.Subject)
		}
	}
}

// awaitExposed waits until `status` names exactly these company CAs.
func (s *companySite) awaitExposed(want ...*x509.Certificate) {
	s.t.Helper()
	testcluster.Await(s.t, limit, func() error {
		out, stderr, _ := s.m1.Try("status")
		if out == "" {
			return fmt.Errorf("status has failed: %s", stderr)
		}
		for _, ca := range s.signed {
			if isNamed := strings.Contains(out, serialOf(ca)); isNamed != slices.Contains(want, ca) {
				return fmt.Errorf("status names the CA %s = %t, want %t:\n%s", serialOf(ca), isNamed, !isNamed, out)
			}
		}
		return nil
	})
}

// wantListsToCover checks that OpenSSL accepts the leaf of web with the company's lists and either
// form of the cluster's list, and refuses the leaf without the cluster's list.
func (s *companySite) wantListsToCover(revoked ...*x509.Certificate) {
	s.t.Helper()
	chain, root := s.writePEM("company.pem", s.taskFile("web", "company.pem")...), s.writePEM("root.pem", s.company.Root)
	verify := func(ofCluster []byte) error {
		lists := s.write("lists.pem", append(s.company.Lists(s.t, revoked...), ofCluster...))
		return openSSL("verify", "-crl_check_all", "-CRLfile", lists, "-trusted", root, "-untrusted", chain, chain)
	}
	if err := verify([]byte(s.m1.Ctl("identity", "company", "crl"))); err != nil {
		s.t.Errorf("with the output of `identity company crl`: %v", err)
	}
	_, served, err := fetchOnce("http://"+s.lists+"/company.crl", nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if err := verify(companytest.ListPEM(served)); err != nil {
		s.t.Errorf("with /company.crl: %v", err)
	}
	if err := verify(nil); !strings.Contains(fmt.Sprint(err), "unable to get certificate CRL") {
		s.t.Errorf("without the cluster's list: %v, want an error for the missing list", err)
	}
}

// wantRecords checks how many records of each action the audit log has.
func (s *companySite) wantRecords(want map[string]int) {
	s.t.Helper()
	testcluster.Await(s.t, limit, func() error {
		log := s.m1.Ctl("audit", "ls", "--format", "{{.Action}}")
		for action, n := range want {
			if got := strings.Count(log, action); got != n {
				return fmt.Errorf("the audit log has %q %d times, want %d:\n%s", action, got, n, log)
			}
		}
		return nil
	})
}

func (s *companySite) wantRefusal(reason string, args ...string) {
	s.t.Helper()
	if out, stderr, code := s.m1.Try(args...); code == 0 || !strings.Contains(stderr, reason) {
		s.t.Errorf("%s = exit %d, %s%s, want a refusal with %q", strings.Join(args, " "), code, out, stderr, reason)
	}
}

func (s *companySite) writePEM(name string, certs ...*x509.Certificate) (path string) {
	s.t.Helper()
	var text []byte
	for _, cert := range certs {
		text = append(text, companytest.PEM(cert.Raw)...)
	}
	return s.write(name, text)
}

func (s *companySite) write(name string, content []byte) (path string) {
	s.t.Helper()
	path = filepath.Join(s.dir, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func openSSL(args ...string) error {
	if out, err := exec.Command("openssl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("openssl %s: %w\n%s", strings.Join(args, " "), err, out)
	}
	return nil
}

// serialOf spells a certificate's serial as OpenSSL does.
func serialOf(cert *x509.Certificate) string { return fmt.Sprintf("%X", cert.SerialNumber.Bytes()) }
