package bench

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
)

// BenchmarkBareJoin measures the steps that any join needs, with Go's standard library alone: a
// key, a TLS connection, a CSR, a certificate, one sync, and the checks of all signatures. There is
// no token, no raft, no state and no audit log. One client joins at a time.
//
// These steps take more than half the time of Warden's join with one client.
func BenchmarkBareJoin(b *testing.B) {
	newKey := func() *ecdsa.PrivateKey {
		return must[*ecdsa.PrivateKey](b)(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	}
	parse := func(der []byte, err error) *x509.Certificate {
		return must[*x509.Certificate](b)(x509.ParseCertificate(must[[]byte](b)(der, err)))
	}
	m, key := bareManager{key: newKey()}, newKey()
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	m.root = parse(x509.CreateCertificate(rand.Reader, root, root, m.key.Public(), m.key))
	m.log = must[*os.File](b)(os.Create(filepath.Join(b.TempDir(), "log")))
	defer m.log.Close()
	l := must[net.Listener](b)(tls.Listen("tcp", "127.0.0.1:0", &tls.Config{SessionTicketsDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{must[[]byte](b)(m.issue(key.Public()))}, PrivateKey: key}}}))
	var serving sync.WaitGroup
	defer serving.Wait()
	defer l.Close()
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			if err := m.admit(c); err != nil {
				b.Error(err)
			}
		}
	})
	roots := x509.NewCertPool()
	roots.AddCert(m.root)
	reply := make([]byte, bareMessageMax)
	for b.Loop() {
		key := newKey()
		csr := sync.OnceValues(func() ([]byte, error) {
			return x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key)
		})
		go csr() // Warden also signs the CSR during the handshake.
		c := must[*tls.Conn](b)(tls.Dial("tcp", l.Addr().String(), &tls.Config{RootCAs: roots, ServerName: "node"}))
		must[int](b)(c.Write(must[[]byte](b)(csr())))
		n, err := c.Read(reply)
		c.NetConn().Close()
		must[[][]*x509.Certificate](b)(parse(reply[:n], err).Verify(x509.VerifyOptions{Roots: roots}))
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "joins/s")
}

// bareMessageMax is small enough for one TLS record, so that one read returns a whole message.
const bareMessageMax = 1024

// bareManager is the server of BenchmarkBareJoin.
type bareManager struct {
	root *x509.Certificate
	key  *ecdsa.PrivateKey
	log  *os.File
}

func (m bareManager) issue(public any) ([]byte, error) {
	return x509.CreateCertificate(rand.Reader, &x509.Certificate{DNSNames: []string{"node"}, NotAfter: m.root.NotAfter}, m.root, public, m.key)
}

// admit answers a CSR with a certificate, which it first writes to the disk.
func (m bareManager) admit(c net.Conn) error {
	defer c.(*tls.Conn).NetConn().Close()
	request := make([]byte, bareMessageMax)
	n, err := c.Read(request)
	if err != nil {
		return err
	}
	csr, err := x509.ParseCertificateRequest(request[:n])
	if err != nil {
		return err
	}
	if err := csr.CheckSignature(); err != nil {
		return err
	}
	leaf, err := m.issue(csr.PublicKey)
	if err != nil {
		return err
	}
	_, err = m.log.WriteAt(leaf, 0)
	if err = errors.Join(err, syscall.Fdatasync(int(m.log.Fd()))); err == nil {
		_, err = c.Write(leaf)
	}
	return err
}
