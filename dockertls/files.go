package dockertls

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"warden"
	"warden/ca"
	"warden/ca/pemfile"
)

// Paths names the files of the user's own CA.
type Paths struct {
	Cert string // the manager's certificate, with any intermediate CAs
	Key  string // the key of that certificate
	CA   string // the trust anchors for clients
}

// Files holds the last usable content of the files. Safe for concurrent use.
type Files struct {
	paths  Paths
	logger *slog.Logger
	loaded atomic.Pointer[loaded]

	mu   sync.Mutex     // held by the one call of Refresh that reads; guards seen
	seen [3]os.FileInfo // of the files as they were last read; nil for a file that was missing
}

// loaded is never changed in place.
type loaded struct {
	cert    *tls.Certificate
	pool    *x509.CertPool
	anchors map[[32]byte]bool
	signer  []byte // the anchor that has signed cert, or nil
	err     error  // why a changed file was not taken over
}

// Open reads the files. It accepts a certificate that has expired, so that a manager still starts:
// see Trouble. Errors: CodeNotFound, CodePermissions, CodeInvalid, CodeWrongKey, and those of
// package pemfile.
func Open(paths Paths, logger *slog.Logger) (*Files, error) {
	f := &Files{paths: paths, logger: logger}
	f.seen = f.stat()
	first := f.load(loaded{})
	if first.err != nil {
		return nil, first.err
	}
	f.loaded.Store(first)
	if err := f.Trouble(time.Now()); err != nil {
		logger.Error("Docker's clients will refuse this manager", "error", err, "hint", warden.HintOf(err))
	}
	return f, nil
}

// Refresh reads the files again if one has changed. If the certificate and the key are unusable, as
// in the middle of their replacement, the earlier pair stays. The same holds for the trust anchors.
// Refresh does not wait for a concurrent call.
func (f *Files) Refresh() {
	if !f.mu.TryLock() {
		return
	}
	defer f.mu.Unlock()
	now := f.stat()
	if slices.EqualFunc(now[:], f.seen[:], unchanged) {
		return
	}
	f.seen = now
	next := f.load(*f.loaded.Load())
	f.loaded.Store(next)
	if next.err != nil {
		f.logger.Warn("kept the earlier content of a changed file", "error", next.err, "hint", warden.HintOf(next.err))
		return
	}
	f.logger.Info("read the changed files of Docker's port", "not_after", next.cert.Leaf.NotAfter)
}

func (f *Files) stat() (all [3]os.FileInfo) {
	for i, path := range []string{f.paths.Cert, f.paths.Key, f.paths.CA} {
		all[i], _ = os.Stat(path) // load reports the error.
	}
	return all
}

func unchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && a.Mode() == b.Mode()
}

// load returns l with the parts replaced whose files are usable.
func (f *Files) load(l loaded) *loaded {
	cert, pairErr := f.readPair()
	if pairErr == nil {
		l.cert = cert
	}
	anchors, anchorsErr := f.readAnchors()
	if anchorsErr == nil {
		l.pool, l.anchors = x509.NewCertPool(), map[[32]byte]bool{}
		for _, a := range anchors {
			l.pool.AddCert(a)
			l.anchors[sha256.Sum256(a.Raw)] = true
		}
	}
	if l.err = cmp.Or(pairErr, anchorsErr); l.cert != nil && l.pool != nil {
		l.signer = signerOf(l.cert, l.pool)
	}
	return &l
}

// signerOf returns the anchor that has signed the certificate, or nil. The certificate may have
// expired.
func signerOf(cert *tls.Certificate, anchors *x509.CertPool) []byte {
	between := x509.NewCertPool()
	for _, der := range cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			between.AddCert(c)
		}
	}
	for _, at := range []time.Time{time.Now(), cert.Leaf.NotBefore} {
		if chains, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: anchors, Intermediates: between, CurrentTime: at}); err == nil {
			return chains[0][len(chains[0])-1].Raw
		}
	}
	return nil
}

// readPair returns the certificate that belongs to the key, followed by the file's other
// certificates. The leaf need not be first in the file.
func (f *Files) readPair() (*tls.Certificate, error) {
	certOp, keyOp := "reading --tls-cert "+f.paths.Cert, "reading --tls-key "+f.paths.Key
	certs, err := readCertificates(f.paths.Cert)
	if err != nil {
		return nil, warden.Wrap(certOp, err)
	}
	data, err := readFile(f.paths.Key)
	if err != nil {
		return nil, warden.Wrap(keyOp, err)
	}
	defer clear(data)
	key, err := pemfile.Key(data, func() ([]byte, error) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the key is encrypted, and a daemon cannot ask for a passphrase"),
			"write a plain copy that only root can read: `openssl pkey -in FILE -out NEW`")
	})
	if err != nil {
		return nil, warden.Wrap(keyOp, err)
	}
	i := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return ca.SameKey(c.PublicKey, key.Public()) })
	if i < 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongKey, keyOp, "the key does not belong to a certificate in %s", f.paths.Cert),
			"give the key with which the certificate was requested")
	}
	leaf := certs[i]
	if !allows(leaf, x509.ExtKeyUsageServerAuth) {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, certOp, "the certificate is not for servers"), "issue it with `extendedKeyUsage = serverAuth`")
	}
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, certOp, "the certificate names no host, and Docker's clients ignore the common name"),
			"issue it with `subjectAltName = DNS:HOST,IP:ADDRESS`")
	}
	pair := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}
	for _, c := range slices.Delete(certs, i, i+1) {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

// readAnchors returns the CAs in the file of the trust anchors.
func (f *Files) readAnchors() ([]*x509.Certificate, error) {
	op := "reading --tls-ca " + f.paths.CA
	certs, err := readCertificates(f.paths.CA)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	// A certificate of version 1 has no extensions, and so cannot say that it is a CA.
	certs = slices.DeleteFunc(certs, func(c *x509.Certificate) bool { return !c.IsCA && c.Version > 1 })
	if len(certs) == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the file has no certificate of a CA"), "give the certificate of the CA that signs the clients' certificates")
	}
	return certs, nil
}

func readCertificates(path string) ([]*x509.Certificate, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	defer clear(data) // The file may also hold the key.
	return pemfile.Certificates(data)
}

// readFile returns up to one byte more than package pemfile accepts. It never waits for a pipe.
func readFile(path string) ([]byte, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	switch {
	case os.IsNotExist(err):
		return nil, warden.Errorf(warden.CodeNotFound, "", "there is no such file")
	case err != nil:
		return nil, warden.Recode(warden.CodePermissions, "", err)
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() {
		return nil, warden.Errorf(warden.CodeInvalid, "", "it is not a regular file")
	}
	data, err := io.ReadAll(io.LimitReader(file, pemfile.BytesMax+1))
	return data, warden.Recode(warden.CodeInvalid, "", err)
}

// Certificate returns the manager's certificate.
func (f *Files) Certificate() *tls.Certificate { return f.loaded.Load().cert }

// Signer returns the trust anchor that has signed the manager's certificate, in DER. It returns nil
// if another CA has signed the certificate.
func (f *Files) Signer() []byte { return f.loaded.Load().signer }

// Trouble returns an error if a file is unusable, or if the manager's certificate is not valid at
// the time now.
func (f *Files) Trouble(now time.Time) error {
	const hint = "replace the files of --tls-cert and --tls-key; the manager reads them without a restart"
	l := f.loaded.Load()
	switch leaf := l.cert.Leaf; {
	case l.err != nil:
		return warden.Hint(l.err, cmp.Or(warden.HintOf(l.err), "correct the file; until then, the manager uses its earlier content"))
	case now.After(leaf.NotAfter):
		return warden.Hint(warden.Errorf(warden.CodeExpired, "", "the certificate in %s expired at %s", f.paths.Cert, warden.FormatTime(leaf.NotAfter)), hint)
	case now.Before(leaf.NotBefore):
		return warden.Hint(warden.Errorf(warden.CodeClock, "", "the certificate in %s is not valid before %s", f.paths.Cert, warden.FormatTime(leaf.NotBefore)), "check this host's clock, or "+hint)
	}
	return nil
}
