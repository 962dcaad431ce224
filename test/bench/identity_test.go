package bench

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/test/companytest"
)

func (t *task) ResumeIdentity(context.Context) (executor.IdentityFiles, *os.File, error) {
	return executor.IdentityFiles{}, nil, warden.Errorf(warden.CodeNotFound, "", "no task is ever adopted")
}

func (t *task) RenewIdentity(_ context.Context, files executor.IdentityFiles, _ string) error {
	t.e.mu.Lock()
	defer t.e.mu.Unlock()
	t.identity = files
	return nil
}

// Trusting counts the tasks whose bundle has only this CA, and whose SVID names that CA.
func (n *Nodes) Trusting(der []byte, count *int) error {
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return err
	}
	bundle := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	for _, x := range n.all {
		x.mu.Lock()
		for _, t := range x.tasks {
			if svid, _ := pem.Decode(t.identity.SVID); bytes.Equal(t.identity.Bundle, bundle) && bytes.Contains(svid.Bytes, cert.SubjectKeyId) {
				*count++
			}
		}
		x.mu.Unlock()
	}
	return nil
}

func withIdentity(r *api.CreateServiceRequest) *api.CreateServiceRequest {
	r.Spec.Task.Identity = &api.TaskIdentity{Signal: "SIGHUP"}
	return r
}

// withCompanyCA installs a company CA, and returns a name that tasks of the default zone may have
// certified by it.
func withCompanyCA(b *testing.B, c *cluster) (name string) {
	change := func(to *api.CompanyChange) {
		call[api.ChangeReply](c, api.Control_UpdateCluster_FullMethodName, &api.UpdateClusterRequest{CompanyCa: to})
	}
	change(&api.CompanyChange{Of: &api.CompanyChange_Request{Request: &api.CompanyLimits{Domains: []string{"example.org"}}}})
	csr, now := c.leader().m.Store().View().Cluster().CompanyCa.Request.Csr, time.Now()
	certs := companytest.New(b, now).Sign(b, csr, now, 1000*time.Hour)
	change(&api.CompanyChange{Of: &api.CompanyChange_Install{Install: &api.CompanyInstall{Certs: certs}}})
	name = "www.example.org"
	call[api.ChangeReply](c, api.Control_UpdateZone_FullMethodName, &api.UpdateZoneRequest{Reference: warden.DefaultZone, IdentityDnsAdd: []string{name}})
	return name
}

// BenchmarkIdentities has 10,000 tasks on 100 nodes, with one manager and with three. s/plain and
// s/identity are from the creation of a service until the store shows all its tasks running.
// s/rotation is from `identity rotate --overlap 0` until every task has a new SVID and a bundle
// without the old CA. entries/rotation counts the entries of the raft log meanwhile. Limit: a key,
// a signature and its check for each task; a rotation also waits twice for programs to reload.
//
// s/company is like s/identity, for tasks that also get a company certificate. Its goal is at most
// twice s/identity. The figures cpu-s are the managers' processor time meanwhile.
// identity.BenchmarkSign measures the signing alone.
//
// The nodes write no files. The goals are 5 s for the start, and 15 s for the rotation.
func BenchmarkIdentities(b *testing.B) {
	const nodes, tasks = 100, 10_000
	for _, managers := range []int{1, 3} {
		b.Run(fmt.Sprint("managers=", managers), func(b *testing.B) {
			f, c := newFleet(b), newCluster(b, managers)
			f.join(c, nodes, 64, true)
			f.open()
			c.awaitReady(f.ids)
			s, figures := c.leader().m.Store(), map[string][]float64{}
			company := withIdentity(service("company", tasks, "host"))
			company.Spec.Task.Identity.DnsNames = []string{withCompanyCA(b, c)}
			run := func(r *api.CreateServiceRequest, then func()) {
				start, used, unit := time.Now(), cpu(b), "s/"+r.Spec.Name
				c.awaitTasks(call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, r).GetId(), tasks, running)
				figures[unit] = append(figures[unit], time.Since(start).Seconds())
				figures["cpu-"+unit] = append(figures["cpu-"+unit], (cpu(b) - used).Seconds())
				then()
				call[api.ChangeReply](c, api.Control_RemoveService_FullMethodName, &api.ReferenceRequest{Reference: r.Spec.Name})
				c.awaitGone()
			}
			rotate := func() {
				start, index := time.Now(), s.View().Index()
				call[api.ChangeReply](c, api.Control_RotateIdentity_FullMethodName, &api.RotateIdentityRequest{OverlapNs: new(int64)})
				next := s.View().Cluster().WorkloadCa.NextCert
				await(b, "the old CA has left", func() bool { return s.View().Cluster().WorkloadCa.Rotation == nil })
				await(b, "all tasks have the new CA alone", func() bool {
					var count int
					f.call("Trusting", next, &count)
					return count == tasks
				})
				figures["s/rotation"] = append(figures["s/rotation"], time.Since(start).Seconds())
				figures["entries/rotation"] = append(figures["entries/rotation"], float64(s.View().Index()-index))
			}
			for b.Loop() {
				run(service("plain", tasks, "host"), func() {})
				run(withIdentity(service("identity", tasks, "host")), rotate)
				run(company, func() {})
			}
			for unit, values := range figures {
				b.ReportMetric(median(values), unit)
			}
		})
	}
}

// BenchmarkIdentityDispatch is like BenchmarkDispatch on 100 nodes, for tasks with and without an
// identity in turns. Limit: two more calls to the node, a key, a signature and its check.
//
// It reports medians. The goal is 5 ms more for a start, together with the executor's part.
func BenchmarkIdentityDispatch(b *testing.B) {
	f, c := newFleet(b), newCluster(b, 1)
	f.join(c, 100, 64, true)
	f.open()
	c.awaitReady(f.ids)
	plain := call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, service("plain", 0, watchedImage)).GetId()
	identified := call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, withIdentity(service("identity", 0, watchedImage))).GetId()
	starts := map[string][]float64{}
	for b.Loop() {
		for _, id := range []string{plain, identified} {
			start, _ := dispatch(f, c, id)
			starts[id] = append(starts[id], start)
		}
	}
	b.ReportMetric(median(starts[plain]), "ms/plain")
	b.ReportMetric(median(starts[identified]), "ms/identity")
}
