package companyclients

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"warden/test/companytest"
	"warden/test/testcluster"
)

// TestClientCertificates shows leaves to servers that admit each client below the company's root.
// Java checks the extended key usage only in the leaf, so a thief of the CA's key passes there.
func TestClientCertificates(t *testing.T) {
	testcluster.Need(t, "openssl")
	example := newCompany(t, "Example")
	forServers := example.install()
	forBoth, err := example.tryInstall(true)
	check(t, err)
	stolen := forServers
	stolen.Limits.ClientAuth = true
	rows := []row{
		{what: "a task's leaf after --client-auth", cert: forBoth.leaf(www), acceptedBy: []string{"nginx", "Go", "Node", "Java"}},
		{what: "a task's leaf without --client-auth", cert: forServers.leaf(www)},
		{what: "a thief's leaf for clients, from a CA without --client-auth", cert: stolen.leaf(www), acceptedBy: []string{"Java"}},
	}
	own, roots := forServers.leaf(www), x509.NewCertPool()
	roots.AddCert(example.Root)

	servers := map[string]func(m *machine){
		"nginx": func(m *machine) {
			testcluster.Need(m.t, "nginx")
			m.startNginx(fmt.Sprintf(`server { listen %s ssl; ssl_certificate company.pem; ssl_certificate_key key.pem;
				ssl_client_certificate trusted.pem; ssl_verify_client on; ssl_verify_depth 2; location / { return 200; } }`, loopback(firstPort)))
		},
		"Go": func(m *machine) {
			config := &tls.Config{Certificates: []tls.Certificate{own}, ClientCAs: roots, ClientAuth: tls.RequireAndVerifyClientCert}
			acceptAll(m, firstPort, func(plain net.Conn) {
				conn := tls.Server(plain, config)
				if _, err := conn.Read(make([]byte, 4096)); err == nil {
					_, _ = io.WriteString(conn, answer) // The client reports a missing answer.
				}
			})
		},
		"Node": func(m *machine) {
			testcluster.Need(m.t, "node")
			m.start("", "node", "server.js", strconv.Itoa(firstPort))
		},
		"Java": func(m *machine) {
			testcluster.Need(m.t, java.needs...)
			m.start("", slices.Concat(smallJava, []string{"server", strconv.Itoa(firstPort)})...)
		},
	}
	for name, start := range servers {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			m.write("trusted.pem", companytest.PEM(example.Root.Raw))
			m.write("company.pem", companytest.PEM(own.Certificate...))
			m.write("key.pem", companytest.KeyPEM(t, own.PrivateKey))
			start(m)
			for _, r := range rows {
				wasAsked := false
				present := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
					wasAsked = true
					return &r.cert, nil
				}
				status, err := get(tls.Client(m.dial(firstPort), &tls.Config{RootCAs: roots, ServerName: www, GetClientCertificate: present}), "/")
				got, want := status == http.StatusOK, slices.Contains(r.acceptedBy, name)
				if !wasAsked {
					t.Errorf("%s: %s has asked for no certificate: %v", r.what, name, err)
				} else if got != want {
					t.Errorf("%s: accepted by %s = %t (status %d, %v), want %t", r.what, name, got, status, err, want)
				}
			}
		})
	}
}
