package remote

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
)

func (m *manager) ExportKey(_ context.Context, r *api.ExportKeyRequest) (*api.ExportKeyReply, error) {
	m.c.mu.Lock()
	defer m.c.mu.Unlock()
	// A call that times out may still take effect.
	if m.trouble != nil && warden.CodeOf(m.trouble) != warden.CodeTimeout {
		return nil, api.Error(m.trouble)
	}
	key := &api.OperatorKey{Id: warden.NewID(), Hash: r.Hash}
	m.c.exported = append(slices.DeleteFunc(m.c.exported, func(k *api.OperatorKey) bool { return k.Accepts(r.Replaces) }), key)
	return &api.ExportKeyReply{Key: key}, api.Error(m.trouble)
}

// apiCA returns a new API CA of the cluster.
func (c *cluster) apiCA() []byte {
	cert, _, err := ca.NewAPICA(must(ca.ClusterOf(must(x509.ParseCertificate(c.root)))))
	return must(cert, err)
}

func exportDocker(t *testing.T, f Folder, dir string, ttl time.Duration) error {
	client := must(f.Open("a"))
	defer client.Close()
	_, err := client.ExportDocker(t.Context(), dir, ttl)
	return api.FromError(err)
}

// Each export writes a new key into files that only the owner can read, and replaces the folder's
// earlier key in the cluster. A refused export leaves the earlier key working.
func TestExportDocker(t *testing.T) {
	c := newCluster(t)
	m := c.start("manager")
	f, dir := c.login(nil), filepath.Join(t.TempDir(), "new", "docker")
	expect := func(when string) {
		t.Helper()
		named := must(f.Read("a")).Exported
		c.with(func() {
			if len(c.exported) != 1 || !c.exported[0].Accepts(keyIn(dir)) || len(named) != 1 || !bytes.Equal(named[0], keyIn(dir)) {
				t.Fatalf("%s: the cluster has %v and the context names %x, want only the folder's key", when, c.exported, named)
			}
		})
	}
	var keys [][]byte
	for range 2 {
		if err := exportDocker(t, f, dir, 0); err != nil {
			t.Fatal(err)
		}
		expect("after an export")
		keys = append(keys, keyIn(dir))
	}
	if bytes.Equal(keys[0], keys[1]) || bytes.Equal(keys[0], must(hashOf(must(f.Read("a")).Key))) {
		t.Error("an export has not got a key of its own")
	}
	must(tls.LoadX509KeyPair(filepath.Join(dir, dockerCert), filepath.Join(dir, dockerKey)))
	for _, name := range []string{".", dockerCA, dockerCert, dockerKey} {
		if mode := must(os.Stat(filepath.Join(dir, name))).Mode(); mode&0o077 != 0 {
			t.Errorf("%s has mode %v", name, mode)
		}
	}

	c.with(func() { m.trouble = warden.Errorf(warden.CodeLimited, "", "too many") })
	if err := exportDocker(t, f, dir, 0); warden.CodeOf(err) != warden.CodeLimited {
		t.Errorf("ExportDocker = %v, want the manager's refusal", err)
	}
	expect("after a refusal")

	// The next renewal keeps the folder's key, and reports a key that a copy of the context has
	// made.
	c.with(func() {
		m.trouble, c.exported = nil, append(c.exported, &api.OperatorKey{Id: "stranger", Hash: []byte{1}})
	})
	must(f.update(t.Context(), "a", "key", func(stored *Context) bool { aged(stored); return true }))
	if _, warning, err := command(t.Context(), f, "a"); err != nil || warning == nil || !strings.Contains(warning.Error(), "stranger") {
		t.Errorf("a command = %v with the warning %v, want a warning about the other key", err, warning)
	}
	expect("after a renewal")
}

func TestExportDockerOfAStaticKey(t *testing.T) {
	c := newCluster(t)
	c.start("manager")
	f, dir := c.login(func(stored *Context) { stored.Static = true }), t.TempDir()
	if err := exportDocker(t, f, dir, time.Hour); warden.CodeOf(err) != warden.CodeUsage {
		t.Errorf("ExportDocker with a lifetime = %v, want [usage]", err)
	}
	if err := exportDocker(t, f, dir, 0); err != nil || !bytes.Equal(keyIn(dir), must(hashOf(must(f.Read("a")).Key))) {
		t.Errorf("ExportDocker = %v, want the context's key in the folder", err)
	}

	other := newCluster(t)
	other.start("manager")
	before := keyIn(dir)
	if err := exportDocker(t, other.login(nil), dir, 0); warden.CodeOf(err) != warden.CodeExists || !bytes.Equal(keyIn(dir), before) {
		t.Errorf("ExportDocker over the folder of another cluster = %v, want [exists] and the folder unchanged", err)
	}
}

func TestExportDockerRemembersAKeyWithoutAnAnswer(t *testing.T) {
	c := newCluster(t)
	m := c.start("manager")
	f := c.login(nil)
	c.with(func() { m.trouble = warden.Errorf(warden.CodeTimeout, "", "no answer") })
	if err := exportDocker(t, f, t.TempDir(), 0); warden.CodeOf(err) != warden.CodeTimeout {
		t.Fatalf("ExportDocker = %v, want [timeout]", err)
	}
	named := must(f.Read("a")).Exported
	c.with(func() {
		if len(c.exported) != 1 || !slices.ContainsFunc(named, c.exported[0].Accepts) {
			t.Errorf("the cluster has %v and the context names %x, want the same key", c.exported, named)
		}
	})
}

func TestExportDockerSparesTheRootKey(t *testing.T) {
	c := newCluster(t)
	c.start("manager")
	dir, key := t.TempDir(), must(newKey())
	if err := errors.Join(writePEM(filepath.Join(dir, dockerCA), "CERTIFICATE", c.root), writePEM(filepath.Join(dir, dockerKey), "PRIVATE KEY", key)); err != nil {
		t.Fatal(err)
	}
	if err := exportDocker(t, c.login(nil), dir, 0); warden.CodeOf(err) != warden.CodeExists || !bytes.Equal(readPEM(filepath.Join(dir, dockerKey)), key) {
		t.Errorf("ExportDocker beside the root certificate = %v, want [exists] and key.pem unchanged", err)
	}
}
