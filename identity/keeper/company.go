package keeper

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"time"

	"warden"
	"warden/api"
)

// A company certificate has the key of an SVID, so it comes and goes only together with an SVID.
// Nothing in this file may fail a request, or keep an SVID from its task.

// chainBytesMax is the size of the longest chain that ca.ParseAbove lets into the cluster's record.
const chainBytesMax = 4 * warden.CertBytesMax

// noCompanyCert begins the text of each trouble with a company certificate.
const noCompanyCert = "it gets no new company certificate"

var errNoChain = warden.Errorf(warden.CodeUnavailable, noCompanyCert, "the manager cannot open the company CA, and its log says why")

// companyOffer is what a request says about the company CA.
type companyOffer struct {
	tasks map[string]bool // the IDs of the tasks that get a company certificate
	chain []byte          // in PEM; nil if there is a fault
	fault error           // why the request has no usable chain
}

// companyOfferOf checks the bounds of a request's part about the company CA, and returns that part.
func companyOfferOf(req *api.IdentifyRequest, kept map[string]*Task) (offer companyOffer) {
	if len(req.CompanyTasks) == 0 {
		return offer
	}
	offer.tasks = map[string]bool{}
	for _, id := range req.CompanyTasks {
		if kept[id] != nil {
			offer.tasks[id] = true
		}
	}
	offer.chain, offer.fault = chainPEM(req.CompanyChain)
	return offer
}

func chainPEM(ders [][]byte) (chain []byte, err error) {
	if len(ders) == 0 {
		return nil, errNoChain
	}
	size := 0
	for _, der := range ders {
		size += len(der)
		if size > chainBytesMax {
			return nil, warden.Errorf(warden.CodeInvalid, noCompanyCert, "the company CA's chain has more than %d bytes", chainBytesMax)
		}
		if _, err := parseCert(der); err != nil {
			return nil, warden.Wrap(noCompanyCert, err)
		}
		chain = append(chain, certPEM(der)...)
	}
	return chain, nil
}

// companyCert is what has come from the company CA together with an SVID. The zero value stands for
// a task that gets no company certificate.
type companyCert struct {
	leaf []byte // in PEM; nil after a failure
	// chain is in PEM. A failure keeps the chain too, so that the task asks again only with its
	// next SVID or for another chain.
	chain   []byte
	failure error
}

// take returns the company certificate in a manager's answer, which has the SVID svid.
func (o companyOffer) take(answer *api.TaskSVID, svid *x509.Certificate) companyCert {
	if !o.tasks[answer.TaskId] {
		return companyCert{}
	}
	if answer.CompanyFailure != "" {
		return companyCert{chain: o.chain, failure: warden.Errorf(warden.CodeUnavailable, noCompanyCert, "%s", answer.CompanyFailure)}
	}
	if o.fault != nil {
		return companyCert{}
	}
	leaf, err := companyLeaf(answer.CompanyCert, svid)
	return companyCert{leaf: leaf, chain: o.chain, failure: warden.Wrap(noCompanyCert, err)}
}

// companyLeaf returns the certificate der in PEM, if it has the key of the SVID.
func companyLeaf(der []byte, svid *x509.Certificate) ([]byte, error) {
	cert, err := parseCert(der)
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(cert.RawSubjectPublicKeyInfo, svid.RawSubjectPublicKeyInfo) {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the manager sent a certificate for another key")
	}
	return certPEM(der), nil
}

// resumeCompany is the inverse of companyCert.file. It ignores a certificate that does not belong
// to the SVID, because an older daemon replaces the key and leaves company.pem as it is.
func resumeCompany(file []byte, svid *x509.Certificate) companyCert {
	block, chain := pem.Decode(file)
	if block == nil {
		return companyCert{}
	}
	leaf, err := companyLeaf(block.Bytes, svid)
	if err != nil {
		return companyCert{}
	}
	return companyCert{leaf: leaf, chain: bytes.Clone(chain)}
}

// file returns the content of company.pem, or nil.
func (c companyCert) file() []byte {
	if c.leaf == nil {
		return nil
	}
	return slices.Concat(c.leaf, c.chain)
}

// CompanyTrouble returns why the task does not get the company certificate that is due, or nil.
func (t *Task) CompanyTrouble() error {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	return t.companyTrouble
}

// reviewCompany reports whether the task needs a new SVID now, in order to gain, replace or lose
// its company certificate. The caller holds Keeper.mu.
func (t *Task) reviewCompany(req *api.IdentifyRequest, offer companyOffer, now time.Time) (isDue bool) {
	t.companyTrouble = nil
	if !t.wanted || t.svid == nil {
		return false
	}
	has := t.svid.company
	var wanted []byte
	if offer.tasks[t.id] {
		t.companyTrouble = cmp.Or(has.failure, offer.fault)
		if offer.fault != nil {
			return false // A renewal would only cost the task the certificate that it has.
		}
		wanted = offer.chain
	}
	if bytes.Equal(has.chain, wanted) {
		return false
	}
	// An SVID that is due but cannot be renewed would hold up a rotation.
	t.companyTrouble = warden.Wrap(noCompanyCert, checkClock(req, now, t.svid))
	return t.companyTrouble == nil
}
