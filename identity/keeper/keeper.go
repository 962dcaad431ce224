// Package keeper holds the keys, SVIDs and tokens of a node's tasks in memory. It answers the
// manager's call Identify, and tells the caller when a task needs new files. It does no I/O.
//
// Invariants:
//   - Each SVID has a key of its own, which is made here. Only the public half goes to a manager.
//   - A task's files always have a key and an SVID that belong together. A company certificate
//     has the same key, or is absent.
//   - The node is settled only when the caller has delivered the newest files to every task, or has
//     failed to do so for deliveryPatience. A task's reload command must likewise have succeeded,
//     or have had deliveryPatience to do so.
package keeper

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"sync"
	"time"

	"warden"
	"warden/api"
)

// refusalPause is how long a task waits before it asks again for an SVID that a manager refused.
const refusalPause = 5 * time.Second

// Keeper holds the identities of one node. The zero value is ready. Safe for concurrent use.
type Keeper struct {
	mu        sync.Mutex // guards all fields, and those of each Task
	tasks     map[string]*Task
	bundle    []byte // in PEM; nil until a manager has sent one; replaced, never modified
	documents documents
}

// Identify takes the SVIDs and the bundle of a manager's request, and returns new keys for the
// tasks whose SVIDs are due. now is the time on this node's clock. Errors: CodeInvalid.
func (k *Keeper) Identify(req *api.IdentifyRequest, now time.Time) (*api.IdentifyReply, error) {
	const op = "taking the identities of tasks"
	bundle, err := checkRequest(req)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	documents, err := documentsOf(req)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.documents = documents
	if !bytes.Equal(bundle, k.bundle) {
		k.bundle = bundle
	}
	company := companyOfferOf(req, k.tasks)
	for _, answer := range req.Svids {
		if t := k.tasks[answer.GetTaskId()]; t != nil {
			t.install(answer, company, now)
		}
	}
	for _, answer := range req.Tokens {
		if t := k.tasks[answer.GetTaskId()]; t != nil {
			t.tokens.install(answer, now)
		}
	}
	reply := &api.IdentifyReply{Settled: true, ExpiresNs: k.expires()}
	for _, t := range k.tasks {
		t.reviewTokens(req, reply, now)
		if err := t.review(req, company, reply, now); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	return reply, nil
}

// checkRequest checks the bounds of a request, and returns its bundle in PEM.
func checkRequest(req *api.IdentifyRequest) (bundle []byte, err error) {
	ttl := time.Duration(req.GetTtlNs())
	ttlInRange := 0 < ttl && ttl <= warden.IdentityTTLMax
	tooMany := len(req.GetBundle()) > warden.IdentityBundleMax || len(req.GetSvids()) > warden.IdentityBatchMax
	if tooMany || !ttlInRange {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the number of CAs, the number of SVIDs or the lifetime is out of range")
	}
	hasSigner := false
	for _, der := range req.Bundle {
		cert, err := parseCert(der)
		if err != nil {
			return nil, err
		}
		if cert.IsCA && bytes.Equal(cert.SubjectKeyId, req.SignerKeyId) {
			hasSigner = true
		}
		bundle = append(bundle, certPEM(der)...)
	}
	if !hasSigner {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the CA that signs is not in the trust bundle")
	}
	return bundle, nil
}

// Expires returns the earliest expiry among the SVIDs that tasks have in their files, in Unix
// nanoseconds. It returns 0 if no task has an SVID.
func (k *Keeper) Expires() int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.expires()
}

func (k *Keeper) expires() (ns int64) {
	for _, t := range k.tasks {
		if s := t.given.svid; s != nil {
			ns = earlier(ns, s.expires)
		} else if t.svid != nil {
			ns = earlier(ns, t.svid.expires)
		}
	}
	return ns
}

// earlier returns the earlier of two times, in Unix nanoseconds. ns may be 0 for none.
func earlier(ns int64, at time.Time) int64 {
	if ns == 0 {
		return at.UnixNano()
	}
	return min(ns, at.UnixNano())
}

func parseCert(der []byte) (*x509.Certificate, error) {
	const bytesMax = 32 << 10 // enough for an SVID with the most and longest DNS names
	if len(der) > bytesMax {
		return nil, warden.Errorf(warden.CodeInvalid, "", "a certificate has more than %d bytes", bytesMax)
	}
	cert, err := x509.ParseCertificate(der)
	return cert, warden.Recode(warden.CodeInvalid, "", err)
}

func certPEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}
