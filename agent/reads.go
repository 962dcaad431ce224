package agent

import (
	"context"
	"crypto/x509"
	"encoding/pem"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/running/reads"
)

// followReads keeps the report on unread files up to date until ctx ends. It returns early for a
// task without an identity.
func (t *task) followReads(ctx context.Context) {
	if visitable, able := t.exec.(executor.Visitable); able {
		t.reads.Follow(ctx, visitable, t.tellReads, t.offerAgain)
	}
}

// resumeReads takes over the findings of an earlier daemon, before the task's first report.
func (t *task) resumeReads(ctx context.Context) {
	if visitable, able := t.exec.(executor.Visitable); able {
		_, _ = t.reads.Look(ctx, visitable, t.tellReads, t.offerAgain) // followReads tries again
	}
}

func (t *task) tellReads(r reads.Report) {
	unread := reloadingOf(r)
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	t.unread = unread
	t.retell()
}

// reloadingOf returns the findings of a report in the form of a task's status.
func reloadingOf(r reads.Report) *api.Reloading {
	unread := &api.Reloading{BundleUnread: r.Bundle, Unwatched: r.Unwatched}
	if cert := parseSVID(r.SVID); cert != nil {
		unread.ReadExpiresNs = cert.NotAfter.UnixNano()
		if !r.OnlyCompany { // A rotation of the workload CA does not harm a company certificate.
			unread.ReadIssuer = cert.AuthorityKeyId
		}
	}
	return unread
}

func (t *task) offerAgain() {
	if id := t.keptIdentity(); id != nil {
		id.DeliverAgain()
	}
}

// leave starts the grace period for new files of which the program is not told.
func (t *task) leave(version *reads.Version, svid []byte) {
	if cert := parseSVID(svid); cert != nil {
		t.reads.Left(version, cert.NotAfter.Sub(cert.NotBefore)-warden.LeafBackdate)
	}
}

// parseSVID returns the certificate in a PEM text, or nil.
func parseSVID(text []byte) *x509.Certificate {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	cert, _ := x509.ParseCertificate(block.Bytes)
	return cert
}
