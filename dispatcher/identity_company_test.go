package dispatcher_test

import (
	"bytes"
	"crypto/ecdsa"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/companyca"
	"warden/store"
	"warden/store/storetest"
	"warden/test/companytest"
)

func succeeds[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// installCompanyCA puts a new company CA for example.org into the record.
func installCompanyCA(t *testing.T, c *api.Cluster, overlap time.Duration) *api.CompanyIssuer {
	now := time.Now()
	succeeds(companyca.Request(c, &api.CompanyLimits{Domains: []string{"example.org"}}, now))
	certs := companytest.New(t, now).Sign(t, c.CompanyCa.Request.Csr, now, 1000*time.Hour)
	succeeds(companyca.Install(c, &api.CompanyInstall{Certs: certs, OverlapNs: int64(overlap)}, now))
	return c.CompanyCa.Newest()
}

// withCompanyNames returns a manager whose node has the task 'a' with the DNS names and the task
// 'c' with another company's name, and a key for each. Another node has the task 'b' with the
// names. install changes the cluster's first record.
func withCompanyNames(t *testing.T, names []string, install func(*api.Cluster)) (*manager, []*api.TaskKey) {
	own, other := strings.Repeat("n", warden.IDLength), strings.Repeat("o", warden.IDLength)
	a, b, c := task('a', own), task('b', other), task('c', own)
	a.Spec.Identity, b.Spec.Identity = &api.TaskIdentity{DnsNames: names}, &api.TaskIdentity{DnsNames: names}
	c.Spec.Identity = &api.TaskIdentity{DnsNames: []string{"www.other.org"}}
	cluster := storetest.WithWorkloadCA(t, &api.Cluster{Id: warden.NewID(), LeafTtlNs: int64(warden.LeafTTLDefault)})
	install(cluster)
	zone := &api.Zone{Id: warden.NewID(), Name: "default", TaskPolicy: &api.TaskPolicy{IdentityDns: []string{"*.example.org", "*.other.org"}}}
	point := succeeds(succeeds(ca.NewKey()).Public().(*ecdsa.PublicKey).Bytes())
	m := newManager(t, store.Wrap(cluster), store.Wrap(zone), store.Wrap(a), store.Wrap(b), store.Wrap(c))
	return m, []*api.TaskKey{{TaskId: a.Id, PublicKey: point}, {TaskId: c.Id, PublicKey: point}, {TaskId: b.Id, PublicKey: point}}
}

// answerTo runs a session in which the node sends the keys once, and returns the answering request.
func (m *manager) answerTo(keys []*api.TaskKey) (answer *api.IdentifyRequest) {
	m.identifyFor(time.Second, func(r *api.IdentifyRequest) *api.IdentifyReply {
		if answer == nil && len(r.Svids) == 0 {
			return &api.IdentifyReply{Keys: keys}
		}
		if answer == nil {
			answer = r
		}
		return &api.IdentifyReply{Settled: true}
	})
	return answer
}

func TestOnlyTasksWithCompanyNamesGetACompanyCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, keys := withCompanyNames(t, []string{"www.example.org"}, func(c *api.Cluster) { installCompanyCA(t, c, 0) })
		r := m.answerTo(keys)
		if !slices.Equal(r.CompanyTasks, []string{keys[0].TaskId}) || len(r.CompanyChain) != 2 {
			t.Errorf("the request lists %q with %d CAs, want the first task, and no root", r.CompanyTasks, len(r.CompanyChain))
		}
		for n, answer := range r.Svids {
			if (len(answer.CompanyCert) > 0) != (n == 0) || answer.CompanyFailure != "" {
				t.Errorf("answer %d is %v, want a company certificate in answer 0 only", n, answer)
			}
		}
	})
}

func TestACompanyCAThatDoesNotOpenCostsNoSVID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, keys := withCompanyNames(t, []string{"www.example.org"}, func(c *api.Cluster) {
			installCompanyCA(t, c, 0).SealedKey = c.WorkloadCa.SealedKey
		})
		r := m.answerTo(keys[:2])
		if len(r.CompanyTasks) != 1 || len(r.CompanyChain) > 0 {
			t.Errorf("the request lists %q with %d CAs, want one task and no chain", r.CompanyTasks, len(r.CompanyChain))
		}
		for n, answer := range r.Svids {
			if len(answer.Cert) == 0 || strings.Contains(answer.CompanyFailure, "opening the company CA") != (n == 0) {
				t.Errorf("answer %d is %v, want an SVID, and the failure in answer 0 only", n, answer)
			}
		}
		if logged := m.log.count("the company CA cannot sign"); logged != 1 || m.refused > 0 {
			t.Errorf("the failure was logged %d times, and counted as %d refusals, want 1 and 0", logged, m.refused)
		}
	})
}

func TestANodeLearnsAtOnceThatAnOverlapHasEnded(t *testing.T) {
	for _, due := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			const overlap = 90 * time.Second
			start := time.Now()
			var next *api.CompanyIssuer
			m, _ := withCompanyNames(t, []string{"www.example.org"}, func(c *api.Cluster) {
				installCompanyCA(t, c, 0)
				next = installCompanyCA(t, c, overlap)
			})
			var learned time.Duration
			m.identifyFor(3*time.Minute, func(r *api.IdentifyRequest) *api.IdentifyReply {
				if learned == 0 && bytes.Equal(r.CompanyChain[0], next.Chain[0]) {
					learned = time.Since(start)
				}
				if due == 0 {
					return &api.IdentifyReply{Settled: true}
				}
				return &api.IdentifyReply{Settled: true, DueNs: r.TimeNs + int64(due)}
			})
			if learned != overlap {
				t.Errorf("the node got the new chain after %s, want %s", learned, overlap)
			}
		})
	}
}

func TestCompanyCertificatesLeaveRoomForTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names []string
		for n := range warden.IdentityDNSMax {
			names = append(names, fmt.Sprint(strings.Repeat(strings.Repeat("a", 58)+".", 4), n, ".example.org"))
		}
		m, keys := withCompanyNames(t, names, func(c *api.Cluster) { installCompanyCA(t, c, 0) })
		r := m.answerTo(slices.Repeat(keys[:1], warden.IdentityBatchMax))
		first := r.Svids[0]
		if size, limit := proto.Size(r), warden.MessageMax/2+2*proto.Size(first); size > limit || len(first.CompanyCert) < 24<<10 {
			t.Errorf("the request has %d bytes, and its first company certificate %d, want at most %d in all", size, len(first.CompanyCert), limit)
		}
	})
}
