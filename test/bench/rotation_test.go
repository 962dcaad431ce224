package bench

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"warden"

	"warden/api"
	"warden/ca"
)

// renew and install are a node's half of a renewal, as the daemon has it but for the files.
func (x *node) renew() (csr []byte, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.pending, err = ca.NewKey(); err != nil {
		return nil, err
	}
	return ca.NewCSR(x.pending)
}

func (x *node) install(r *api.InstallRequest) error {
	chain, err := ca.ParseChain(r.Chain)
	if err != nil {
		return err
	}
	root := chain[len(chain)-1]
	leaf, err := ca.Verify(chain, root, ca.VerifyOptions{Now: time.Now()})
	if err != nil {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if leaf.Role == ca.RoleManager {
		h, err := ca.HandOverKey(x.cert.PrivateKey.(crypto.Signer), leaf.KeyHash, time.Now())
		if err != nil {
			return err
		}
		x.handovers = append(x.handovers[max(0, len(x.handovers)+1-warden.HandoversMax):], h)
	}
	x.cert, x.root = &tls.Certificate{Certificate: r.Chain, PrivateKey: x.pending}, root
	x.managers.Store(r.Managers)
	return nil
}

func (x *node) keyHandovers() [][]byte {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.handovers
}

func (x *node) identity() (*tls.Certificate, *x509.Certificate) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.cert, x.root
}

// BenchmarkRootRotation is from the call until the old root has left, with 1,000 workers and three
// managers. Limit: for each node a key, a CSR, a certificate and a handshake, and two commits.
//
// The nodes write no files.
func BenchmarkRootRotation(b *testing.B) {
	f := newFleet(b)
	c := newCluster(b, 3)
	for _, h := range c.managers { // they renew over sessions, too
		h.own.nodes, h.own.zone = &Nodes{changed: make(chan struct{})}, warden.DefaultZone
		h.own.managers.Store(h.m.Managers())
		h.own.open(b.Context())
	}
	f.join(c, 1000, 64, true)
	f.open()
	c.awaitReady(f.ids)
	term := c.leader().m.Store().Term()
	for b.Loop() {
		call[api.ChangeReply](c, api.Control_RotateCA_FullMethodName, &api.RotateCARequest{})
		s := c.leader().m.Store()
		await(b, "the old root has left", func() bool { return !s.View().Cluster().GetRootRotation().UnderWay() })
	}
	b.ReportMetric(float64(c.leader().m.Store().Term()-term), "elections")
}
