package keeper_test

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/executor"
)

// companyPair is a pair whose manager also has a company CA, and lists the task for it.
type companyPair struct {
	*pair
	t       *testing.T
	company *ca.CompanyAuthority
	spoil   func(*api.TaskSVID) // changes each answer; may be nil
	files   executor.IdentityFiles
}

// newCompanyPair returns a pair whose task has started.
func newCompanyPair(t *testing.T) *companyPair {
	p := &companyPair{pair: newPair(), t: t}
	p.req.CompanyTasks = []string{"t"}
	p.replaceCompany()
	p.serve()
	p.files, p.signed = p.task.First(), 0
	return p
}

func (p *companyPair) replaceCompany() {
	other := newPair() // Any CA will do, because a node verifies no chain.
	p.company = &ca.CompanyAuthority{Cert: other.cert, Key: other.key, NotAfter: other.cert.NotAfter}
	p.req.CompanyChain = [][]byte{other.cert.Raw, newPair().cert.Raw}
}

func (p *companyPair) issue(key crypto.PublicKey) []byte {
	return must(p.company.Issue(key, []string{"www.example.org"}, p.now(), time.Hour))
}

func (p *companyPair) serve() *api.IdentifyReply {
	for range 3 {
		reply := p.call()
		if len(reply.Keys) == 0 {
			return reply
		}
		for _, answer := range p.req.Svids {
			answer.CompanyCert = p.issue(must(x509.ParseCertificate(answer.Cert)).PublicKey)
			if p.spoil != nil {
				p.spoil(answer)
			}
		}
	}
	panic("the node keeps asking for SVIDs")
}

// expect lets the node settle. It then compares the number of SVIDs since the last expect, whether
// the task has a company certificate, and a part of its trouble with that certificate.
func (p *companyPair) expect(when string, signed int, hasCert bool, trouble string) {
	p.t.Helper()
	p.serve()
	must(0, p.task.Deliver(func(f executor.IdentityFiles) error {
		p.files = f
		p.files.Key = f.Key.Clone()
		return nil
	}))
	settled := p.serve().Settled
	ready, svidTrouble := p.task.State()
	got := p.task.CompanyTrouble()
	must(0, svidTrouble)
	if !settled || !ready || p.signed != signed || (p.files.Company != nil) != hasCert {
		p.t.Errorf("%s: settled %t, ready %t, %d SVIDs, company certificate %t, want true, true, %d, %t",
			when, settled, ready, p.signed, p.files.Company != nil, signed, hasCert)
	}
	if (got == nil) != (trouble == "") || !strings.Contains(fmt.Sprint(got), trouble) {
		p.t.Errorf("%s: the trouble is %v, want %q", when, got, trouble)
	}
	p.signed = 0
	if p.files.Company != nil {
		p.chain()
	}
}

// chain returns the certificates after the leaf in company.pem. The leaf must have the task's key.
func (p *companyPair) chain() (chain [][]byte) {
	must(0, p.files.Key.Use(func(key []byte) error {
		chain = must(tls.X509KeyPair(p.files.Company, key)).Certificate[1:]
		return nil
	}))
	return chain
}

func (p *companyPair) restart() {
	p.pair = &pair{req: p.req, cert: p.cert, key: p.key}
	p.task = p.Add("t", true)
	p.task.Want(true)
	must(0, p.task.Resume(p.files))
}

func (p *companyPair) passADay() { p.req.TimeNs += int64(24 * time.Hour) }

func TestATaskFollowsTheCompanyCA(t *testing.T) {
	p := newCompanyPair(t)
	if p.files.Company == nil {
		t.Fatal("the task's first files lack the company certificate")
	}
	p.expect("at the start", 0, true, "")
	p.passADay()
	p.expect("after a day", 1, true, "")
	p.replaceCompany()
	p.expect("with a new CA", 1, true, "")
	p.req.CompanyChain[1] = newPair().cert.Raw
	p.expect("with a new CA above the same one", 1, true, "")
	p.restart()
	p.expect("after a restart", 0, true, "")
	if !slices.EqualFunc(p.chain(), p.req.CompanyChain, bytes.Equal) {
		t.Error("company.pem lacks the newest chain")
	}

	p.req.CompanyTasks = []string{"other"}
	p.expect("when the task has left the list", 1, false, "")
	p.replaceCompany()
	p.expect("with a new CA for another task", 0, false, "")
	p.req.CompanyTasks = []string{"other", "t"}
	p.expect("when the task is listed again", 1, true, "")

	p.task.Want(false)
	p.req.CompanyTasks, p.req.CompanyChain = nil, nil
	p.expect("while the task stops", 0, true, "")
	p.task.Want(true)
	p.expect("with a manager that knows no company CA", 1, false, "")
}

// An older daemon replaces the key, and leaves company.pem as it is.
func TestResumeDropsACompanyCertificateOfAnotherKey(t *testing.T) {
	p := newCompanyPair(t)
	p.files.Company = newCompanyPair(t).files.Company
	p.req.CompanyTasks = nil
	p.restart()
	p.expect("after the restart", 0, false, "")
}

func TestBadCompanyAnswersCostNoSVID(t *testing.T) {
	for trouble, spoil := range map[string]func(*api.TaskSVID){
		"jammed":      func(a *api.TaskSVID) { a.CompanyCert, a.CompanyFailure = nil, "jammed" },
		"malformed":   func(a *api.TaskSVID) { a.CompanyCert = nil },
		"another key": func(a *api.TaskSVID) { a.CompanyCert = newPair().cert.Raw },
		"more than":   func(a *api.TaskSVID) { a.CompanyCert = make([]byte, 1<<20) },
	} {
		p := newCompanyPair(t)
		p.spoil = spoil
		p.replaceCA()
		p.expect("in a rotation", 1, false, trouble)
		p.req.TimeNs += int64(time.Hour)
		p.expect("an hour later", 0, false, trouble)
		p.spoil = nil
		p.passADay()
		p.expect("with the next SVID", 1, true, "")
	}
}

func TestBadCompanyChainsCostNoSVID(t *testing.T) {
	for trouble, chain := range map[string][][]byte{
		"cannot open the company CA": nil,
		"malformed":                  {[]byte("x")},
		"more than 32768 bytes":      slices.Repeat([][]byte{newPair().cert.Raw}, 100),
	} {
		p := newCompanyPair(t)
		good := p.req.CompanyChain
		p.req.CompanyChain = chain
		p.expect("before the SVID is due", 0, true, trouble)
		p.replaceCA()
		p.expect("in a rotation", 1, false, trouble)
		p.restart()
		p.expect("after a restart", 0, false, trouble)
		p.req.CompanyChain = good
		p.expect("when the CA works again", 1, true, "")
	}
}

func TestANewCompanyCAWaitsForAWrongClock(t *testing.T) {
	p := newCompanyPair(t)
	p.skew = -2 * warden.LeafBackdate
	p.replaceCompany()
	p.expect("while the node is behind", 0, true, "correct the wrong clock")
	p.skew = 0
	p.expect("with the right time", 1, true, "")
}
