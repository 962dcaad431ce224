package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"warden/test/testcluster"
)

// nginxTLS is an nginx.conf that serves TLS at an address with a key and a certificate from one
// secret.
const nginxTLS = `daemon off;
user root;
pid /tmp/nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path /tmp/body;
    proxy_temp_path /tmp/proxy;
    fastcgi_temp_path /tmp/fastcgi;
    uwsgi_temp_path /tmp/uwsgi;
    scgi_temp_path /tmp/scgi;
    server {
        listen %s ssl;
        ssl_certificate /run/secrets/tls.pem;
        ssl_certificate_key /run/secrets/tls.pem;
        location / { return 200 "%s"; }
    }
}
`

// keyPair returns a new key with its certificate, as PEM.
func keyPair(t *testing.T, serial int64) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(serial), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"web"}}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})) + string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))
}

// refreshUnderLoad: nginx gets new keys and certificates, and another configuration, while it
// answers. No request fails, no task is replaced, and what was rotated while the daemon of its node
// was away comes when that is back.
func refreshUnderLoad(t *testing.T, c *six, m, w *testcluster.Host) {
	testcluster.Need(t, "nginx")
	address := testcluster.Address(2378)
	m.CtlIn(keyPair(t, 1), "secret", "create", "tls.pem", "-")
	m.CtlIn(fmt.Sprintf(nginxTLS, address, "one"), "config", "create", "nginx.conf", "-")
	m.Ctl("service", "create", "--detach=false", "--name", "proxy", "--secret", "source=tls.pem,on-change=signal:HUP", "--config", "source=nginx.conf,on-change=signal:hup",
		"host", "nginx", "-e", "stderr", "-c", "/nginx.conf")
	task := m.Ctl("service", "ps", "-q", "proxy")

	get := func() (serial int64, body string, err error) {
		client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
		r, err := client.Get("https://" + address)
		if err != nil {
			return 0, "", err
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err == nil && r.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s", r.Status)
		}
		return r.TLS.PeerCertificates[0].SerialNumber.Int64(), string(b), err
	}
	awaitAnswer := func(serial int64, body string) {
		t.Helper()
		testcluster.Await(t, 40*time.Second, func() error {
			if s, b, err := get(); err != nil || s != serial || b != body {
				return fmt.Errorf("nginx answers %q with certificate %d, %v; want %q with %d", b, s, err, body, serial)
			}
			return nil
		})
	}
	awaitAnswer(1, "one")

	end := make(chan struct{})
	var load sync.WaitGroup
	for range 2 {
		load.Go(func() { // ends with end
			for n := 0; ; n++ {
				select {
				case <-end:
					t.Logf("%d requests", n)
					return
				case <-time.After(10 * time.Millisecond):
				}
				if _, _, err := get(); err != nil {
					t.Errorf("request %d failed: %v", n, err)
				}
			}
		})
	}
	defer load.Wait()
	defer sync.OnceFunc(func() { close(end) })()
	for serial := range int64(4) {
		if out := m.CtlIn(keyPair(t, serial+2), "secret", "rotate", "tls.pem", "-"); !strings.Contains(out, "running tasks get it in place: proxy") {
			t.Errorf("secret rotate says %q", out)
		}
		awaitAnswer(serial+2, "one")
	}
	m.CtlIn(fmt.Sprintf(nginxTLS, address, "two"), "config", "rotate", "nginx.conf", "-")
	awaitAnswer(5, "two")
	w.Kill()
	m.CtlIn(keyPair(t, 6), "secret", "rotate", "tls.pem", "-")
	w.Start()
	awaitAnswer(6, "two")
	testcluster.Await(t, 40*time.Second, func() error { // it says so, too
		if out := m.Ctl("service", "ls", "--format", "{{.UpToDate}} {{.Update}}", "--filter", "name=proxy"); strings.TrimSpace(out) != "1/1 completed" {
			return fmt.Errorf("service ls says %s", out)
		}
		return nil
	})
	if now := m.Ctl("service", "ps", "-q", "proxy"); now != task {
		t.Errorf("the task was replaced: %s, before %s", now, task)
	}
	if out := m.Ctl("secret", "inspect", "--format", "{{range .Versions}}{{.Version}}:{{.Tasks}} {{end}}", "tls.pem"); strings.TrimSpace(out) != "1:0 2:0 3:0 4:0 5:0 6:1" {
		t.Errorf("tasks by version: %s", out)
	}
}
