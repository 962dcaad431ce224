package companyclients

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json/v2"
	"encoding/pem"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"warden/test/companytest"
	"warden/test/testcluster"
)

// A client is a program that verifies servers.
type client struct {
	name  string
	needs []string
	// call sends a request to each server that the client accepts, and waits for the answer. The
	// machine has the trusted CAs in trusted.pem.
	call func(m *machine, servers []*server)
}

// wantVerdicts lets the client call a server for each row. The client has accepted a certificate if
// its server has got a request.
func (c client) wantVerdicts(t *testing.T, rows []row, trusted ...*x509.Certificate) {
	testcluster.Need(t, c.needs...)
	m := newMachine(t)
	var ders [][]byte
	for _, cert := range trusted {
		ders = append(ders, cert.Raw)
	}
	m.write("trusted.pem", companytest.PEM(ders...))
	var servers []*server
	for i, r := range rows {
		servers = append(servers, serve(m, r, firstPort+i))
	}
	c.call(m, servers)
	for _, s := range servers {
		got, want := s.gotRequest.Load(), slices.Contains(s.acceptedBy, c.name)
		if !s.gotHello.Load() {
			t.Errorf("%s (port %d): %s has begun no handshake", s.what, s.port, c.name)
		} else if got != want {
			t.Errorf("%s (port %d): accepted by %s = %t, want %t", s.what, s.port, c.name, got, want)
		}
	}
}

var openSSL = client{"OpenSSL", []string{"openssl"}, func(m *machine, servers []*server) {
	m.run("openssl", "version")
	for _, s := range servers {
		verifyName := "-verify_hostname"
		if net.ParseIP(s.host) != nil {
			verifyName = "-verify_ip"
		}
		store := m.write("store.pem", append(m.read("trusted.pem"), s.lists...))
		argv := []string{"openssl", "s_client", "-quiet", "-verify_quiet", "-verify_return_error", "-connect", loopback(s.port),
			"-no-CApath", "-no-CAstore", "-CAfile", store, verifyName, s.host}
		if s.lists != nil {
			argv = append(argv, "-crl_check_all")
		}
		m.try(request, argv...)
	}
}}

var gnuTLS = client{"GnuTLS", []string{"gnutls-cli"}, func(m *machine, servers []*server) {
	m.run("sh", "-c", "gnutls-cli --version | head -1")
	for _, s := range servers {
		m.try(request, "gnutls-cli", "--logfile", "gnutls.log", "--x509cafile", "trusted.pem", "--verify-hostname", s.host, loopback(s.port))
	}
}}

var libpq = client{"libpq", []string{"psql"}, func(m *machine, servers []*server) {
	m.run("psql", "--version")
	for _, s := range servers {
		const settings = "host=%s hostaddr=127.0.0.1 port=%d gssencmode=disable sslmode=verify-full sslrootcert=trusted.pem sslcrl='%s'"
		m.try("", "psql", fmt.Sprintf(settings, s.host, s.port, s.listsFile))
	}
}}

var goClient = client{"Go", nil, func(m *machine, servers []*server) {
	m.t.Log(runtime.Version())
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(m.read("trusted.pem"))
	for _, s := range servers {
		_, err := get(tls.Client(m.dial(s.port), &tls.Config{RootCAs: roots, ServerName: s.host}), "/")
		m.t.Logf("%d: %v", s.port, err)
	}
}}

var java = client{"Java", []string{"java"}, func(m *machine, servers []*server) {
	m.run(slices.Concat(smallJava, []string{"client"}, addresses(servers))...)
}}

// smallJava runs Peer.java with little processor time.
var smallJava = []string{"java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "Peer.java"}

var python = client{"Python", []string{"/usr/bin/python3"}, func(m *machine, servers []*server) {
	m.run(append([]string{"/usr/bin/python3", "client.py"}, addresses(servers)...)...)
}}

var node = client{"Node", []string{"node"}, func(m *machine, servers []*server) {
	m.run(append([]string{"node", "client.js"}, addresses(servers)...)...)
}}

var nginx = client{"nginx", []string{"nginx"}, func(m *machine, servers []*server) {
	m.run("nginx", "-v")
	const port = firstPort - 1
	locations := ""
	for _, s := range servers {
		settings := fmt.Sprintf("proxy_pass https://%s; proxy_ssl_name %s;", loopback(s.port), s.host)
		if s.lists != nil {
			settings += " proxy_ssl_crl " + s.listsFile + ";"
		}
		locations += fmt.Sprintf("location /%d { %s }\n", s.port, settings)
	}
	// The default of proxy_ssl_verify_depth allows only one CA between the leaf and the root.
	m.startNginx(fmt.Sprintf(`proxy_ssl_verify on; proxy_ssl_verify_depth 2; proxy_ssl_trusted_certificate trusted.pem;
		server { listen %s; %s }`, loopback(port), locations))
	for _, s := range servers {
		_, err := get(m.dial(port), "/"+strconv.Itoa(s.port))
		check(m.t, err)
	}
}}

// Chromium gets the trusted CAs by a policy, as in a company. Only this Chromium sees the policy,
// because it has its own mounts. Its process namespace ends all its children.
var chromium = client{"Chromium", []string{"chromium"}, func(m *machine, servers []*server) {
	var trusted [][]byte
	for block, rest := pem.Decode(m.read("trusted.pem")); block != nil; block, rest = pem.Decode(rest) {
		trusted = append(trusted, block.Bytes)
	}
	policy, err := json.Marshal(map[string]any{"CACertificates": trusted})
	check(m.t, err)
	m.write("etc/policies/managed/company.json", policy)
	// The page has loaded when each image has failed.
	var page []byte
	for _, address := range addresses(servers) {
		page = fmt.Appendf(page, "<img src='https://%s/'>\n", address)
	}
	const script = `mount --bind etc /etc/chromium; exec chromium "$@" >/dev/null`
	m.run("chromium", "--version")
	m.run("unshare", "--mount-proc", "--pid", "--kill-child", "sh", "-ec", script, "sh",
		"--headless", "--no-sandbox", "--no-zygote", "--disable-gpu", "--no-first-run", "--user-data-dir=profile",
		"--disable-background-networking", "--disable-component-update", "--no-proxy-server", "--host-resolver-rules=MAP * 127.0.0.1",
		// These only cost processor time.
		"--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI",
		"--dump-dom", "file://"+m.write("page.html", page))
}}

// addresses returns HOST:PORT for each server. The clients connect to that port on loopback.
func addresses(servers []*server) (all []string) {
	for _, s := range servers {
		all = append(all, net.JoinHostPort(s.host, strconv.Itoa(s.port)))
	}
	return all
}
