package orchestrator_test

import (
	"slices"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/firstfiles"
	"warden/store"
	"warden/store/storetest"
)

// newCompanyMembers is like newMembers, for three tasks that have the DNS name. The cluster has a
// company CA for shop.example.org, and the tasks have started with it.
func newCompanyMembers(t *testing.T, name string, change func(*api.ServiceSpec)) *members {
	m := newMembers(t, 0, change)
	zone := api.Clone(m.s.View().Zone(warden.DefaultZone))
	zone.TaskPolicy = &api.TaskPolicy{IdentityDns: []string{"*.example.org"}}
	m.apply(store.Put(zone, zone.Meta.Version))
	m.installCompanyCA("01", 0)
	m.changeService(m.id, func(s *api.Service) { s.Spec.Replicas, s.Spec.Task.Identity.DnsNames = 3, []string{name} })
	m.run(20 * time.Second)
	m.started, m.mostDown = 0, 0
	return m
}

const companyName, otherName = "www.shop.example.org", "db.example.org"

func (m *members) installCompanyCA(serial string, overlap time.Duration) {
	m.changeCluster(func(c *api.Cluster) {
		issuer := storetest.CompanyIssuer(serial, m.now.Add(overlap).UnixNano())
		c.CompanyCa = &api.CompanyCA{Issuers: append(c.CompanyCa.GetIssuers(), issuer)}
	})
}

func followsSignal(s *api.ServiceSpec) { s.Task.Identity = &api.TaskIdentity{Signal: "SIGHUP"} }

func TestNewCompanyCARestartsOnce(t *testing.T) {
	for name, c := range map[string]struct {
		dnsName           string
		change            func(*api.ServiceSpec)
		started, mostDown int
	}{
		"a company name":  {companyName, nil, 3, 1},
		"another name":    {otherName, nil, 0, 0},
		"another setting": {companyName, followsSignal, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newCompanyMembers(t, c.dnsName, c.change)
			m.installCompanyCA("02", 0)
			m.run(time.Minute)
			m.expect("after an installation", c.started, c.mostDown)
			m.installCompanyCA("03", time.Minute)
			m.run(time.Minute)
			m.expect("during an overlap", 0, 0)
			m.run(time.Minute)
			m.expect("after the overlap", c.started, c.mostDown)
			m.changeCluster(func(c *api.Cluster) { c.CompanyCa = nil })
			m.run(time.Minute)
			m.expect("without a company CA", 0, 0)
		})
	}
}

func TestCompromiseKeepsServingTheCompany(t *testing.T) {
	for name, c := range map[string]struct {
		dnsName  string
		change   func(*api.ServiceSpec)
		mostDown int
	}{
		"stop-first":          {companyName, nil, 1},
		"start-first":         {companyName, newBeforeOld, 0},
		"a requested restart": {companyName, followsSignal, 1},
		"another name":        {otherName, nil, 3},
	} {
		t.Run(name, func(t *testing.T) {
			m := newCompanyMembers(t, c.dnsName, c.change)
			m.compromise()
			for _, task := range m.wanted(m.id) {
				op := storetest.Report(task, api.TaskState_TASK_RUNNING)
				op.GetReportTask().Status.Reloading = &api.Reloading{BundleUnread: true}
				m.apply(op)
			}
			w := m.s.View().Cluster().WorkloadCa
			answer := &api.AnswerExposure{ServiceId: m.id, RestartBefore: w.ExposedBefore}
			m.apply(&api.Operation{Of: &api.Operation_AnswerExposure{AnswerExposure: answer}})
			m.run(time.Minute)
			m.expect("after the theft", 3, c.mostDown)
			if slices.ContainsFunc(m.s.View().Tasks(), func(t *api.Task) bool { return firstfiles.Exposed(w, nil, t) }) {
				t.Errorf("a task still trusts the stolen CA: %s", m.picture(m.id))
			}
		})
	}
}

func TestFailingSuccessorsSpareTheCompanysServersUntilTheyExpire(t *testing.T) {
	m := newCompanyMembers(t, companyName, nil)
	m.broken = true
	m.compromise()
	m.run(time.Minute)
	m.expect("while the company certificates are valid", 0, 1)
	m.now = m.now.Add(lifetime)
	m.run(5 * time.Second)
	m.expect("after their expiry", 0, 3)
}
