package agent_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/companyca"
	"warden/test/companytest"
)

// installCompanyCA gives the cluster a new company CA for example.org. The key of a broken CA does
// not open.
func (c *cluster) installCompanyCA(broken bool) {
	c.t.Helper()
	next, now := api.Clone(c.store.View().Cluster()), time.Now()
	if _, err := companyca.Request(next, &api.CompanyLimits{Domains: []string{"example.org"}}, now); err != nil {
		c.t.Fatal(err)
	}
	certs := companytest.New(c.t, now).Sign(c.t, next.CompanyCa.Request.Csr, now, 1000*time.Hour)
	if _, err := companyca.Install(next, &api.CompanyInstall{Certs: certs}, now); err != nil {
		c.t.Fatal(err)
	}
	if broken {
		next.CompanyCa.Newest().SealedKey = next.WorkloadCa.SealedKey
	}
	c.put(next)
}

// A task gets one signal for each change of its company certificate. A broken company CA shows in
// the task's status, and holds up neither an SVID nor a rotation.
func TestCompanyCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, web := withIdentitySpec(t, "host", func(s *api.TaskSpec) {
			s.Identity = &api.TaskIdentity{Signal: "SIGHUP", DnsNames: []string{"www.example.org"}}
		})
		zone := api.Clone(c.store.View().Zone("default"))
		zone.TaskPolicy = &api.TaskPolicy{IdentityDns: []string{"*.example.org"}}
		c.put(zone)
		c.installCompanyCA(false)
		stop := c.run()
		c.awaitState(web.Id, api.TaskState_TASK_RUNNING)
		task := c.exec.task(web.Id)
		expect := func(when string, after time.Duration, signals, certs int, problem string) {
			t.Helper()
			time.Sleep(after)
			said, confirmed := c.store.View().Task(web.Id).Status.Error, c.confirmed()
			c.exec.mu.Lock()
			defer c.exec.mu.Unlock()
			has := bytes.Count(task.identity.Company, []byte("-BEGIN"))
			saysProblem := strings.HasPrefix(said, problem) && (said == "") == (problem == "")
			if len(task.signals) != signals || has != certs || !saysProblem || !confirmed {
				t.Fatalf("%s: %d signals, %d certificates, error %q, confirmed %t; want %d, %d, %q, true",
					when, len(task.signals), has, said, confirmed, signals, certs, problem)
			}
		}
		expect("after the start", time.Second, 0, 3, "")
		stop()
		c.agent = c.newAgent()
		c.runAgent()
		expect("after a restart", time.Second, 0, 3, "")
		c.installCompanyCA(false)
		expect("with a new CA", time.Second, 1, 3, "")

		const failed = "it gets no new company certificate: "
		c.installCompanyCA(true)
		expect("with a broken CA", time.Second, 1, 3, failed+"the manager cannot open")
		expect("with the next SVID", warden.IdentityTTLMin/3, 2, 0, failed+"opening the company CA")
		c.announce()
		expect("with a new bundle", time.Second, 3, 0, failed)
		c.installCompanyCA(false)
		expect("with a sound CA", time.Second, 4, 3, "")

		next := api.Clone(c.store.View().Cluster())
		companyca.Remove(next, time.Now())
		c.put(next)
		expect("without a CA", time.Second, 5, 0, "")
	})
}
