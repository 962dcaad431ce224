package control_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/metadata"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

func issueRequest(name string, dns ...string) *api.IssueIdentityRequest {
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, ed25519.NewKeyFromSeed(steadyHash(name)))
	if err != nil {
		panic(err)
	}
	return &api.IssueIdentityRequest{Name: name, Csr: csr, DnsNames: dns}
}

// holder returns a service with an identity, and a task of the service on the node.
func holder(name string, n *api.Node) (*api.Service, *api.Task) {
	s := storetest.Service(name, warden.DefaultZone)
	s.Spec.Task.Identity = &api.TaskIdentity{}
	return s, storetest.Placed(storetest.Task(s, 1), n.Id)
}

func TestIssuedCertificateIsAudited(t *testing.T) {
	w := newWorld(t)
	s := follower(t, w.runOn)
	do[*api.IssueIdentityReply](t, s, "IssueIdentity", issueRequest("other", "other.example.org"))
	for range 2 { // The second certificate replaces the record of the first.
		reply := do[*api.IssueIdentityReply](t, s, "IssueIdentity", issueRequest("db", "db.example.org"))
		cert, err := x509.ParseCertificate(reply.Cert)
		if err != nil {
			t.Fatal(err)
		}
		records, _, err := searched(t, w, &api.SearchAuditRequest{})
		if err != nil {
			t.Fatal(err)
		}
		record := records[slices.IndexFunc(records, func(r *api.AuditRecord) bool { return r.Index == reply.Index })]
		got := record.Action
		for _, f := range record.Objects[0].Fields {
			if strings.Contains(f.Name, "issued_") {
				got += fmt.Sprint(f.Values)
			}
		}
		want := fmt.Sprintf("issue identity[db][db.example.org][%x][%s][%x]", cert.SerialNumber.Bytes(), cert.NotAfter.Format(time.RFC3339), sha256.Sum256(cert.RawSubjectPublicKeyInfo))
		if got != want {
			t.Errorf("the audit record says %s, want %s", got, want)
		}
	}
}

// Each call has its own server, so that the calls race like those of an old and a new leader.
func TestOneRequestGetsOneCertificate(t *testing.T) {
	w := newWorld(t)
	ctx := metadata.NewIncomingContext(context.Background(), metadata.Pairs(api.RequestIDKey, "same"))
	issued := make(chan any, 9)
	issue := func() {
		if reply, err := call(ctx, control.New(w.config), "IssueIdentity", issueRequest("db")); err == nil {
			issued <- reply
		} else {
			wantError(t, "a repeated IssueIdentity", err, warden.CodeConflict, "no copy", "again")
		}
	}
	var calls sync.WaitGroup
	for range cap(issued) - 1 {
		calls.Go(issue)
	}
	calls.Wait()
	if issue(); len(issued) != 1 {
		t.Errorf("%d calls got a certificate, want 1", len(issued))
	}
}

func TestManyHostsAtOnce(t *testing.T) {
	w := newWorld(t)
	var calls sync.WaitGroup
	for i := range 50 {
		calls.Go(func() {
			_, err := call(t.Context(), w.Server, "IssueIdentity", issueRequest(fmt.Sprint("host", i)))
			wantError(t, "IssueIdentity", err, "")
		})
	}
	calls.Wait()
}

func TestOverlapOfARotation(t *testing.T) {
	w := newWorld(t)
	do[*api.ChangeReply](t, w.Server, "RotateIdentity", &api.RotateIdentityRequest{})
	for _, c := range []struct {
		request *api.RotateIdentityRequest
		want    time.Duration
	}{
		{&api.RotateIdentityRequest{}, warden.IdentityOverlap},
		{&api.RotateIdentityRequest{OverlapNs: new(int64)}, 0},
		{&api.RotateIdentityRequest{OverlapNs: new(int64(warden.IdentityOverlapMax))}, warden.IdentityOverlapMax},
		{&api.RotateIdentityRequest{Compromised: true}, 0},
	} {
		do[*api.ChangeReply](t, w.Server, "RotateIdentity", c.request)
		if got := w.store.View().Cluster().WorkloadCa.Rotation; got.OverlapNs != int64(c.want) || got.Compromised != c.request.Compromised {
			t.Errorf("RotateIdentity(%v) starts %v, want an overlap of %s", c.request, got, c.want)
		}
	}
	if reply := do[*api.ChangeReply](t, w.Server, "RotateIdentity", &api.RotateIdentityRequest{}); len(reply.Warnings) != 1 {
		t.Errorf("RotateIdentity(during a compromised rotation) warns %q, want a warning about the lost overlap", reply.Warnings)
	}
}

func TestChangeOfTheTrustDomain(t *testing.T) {
	n := worker("box")
	web, task := holder("web", n)
	ended := api.Clone(task)
	ended.Status.State = api.TaskState_TASK_SHUTDOWN
	for user, code := range map[store.Record]warden.Code{web: warden.CodeInUse, task: warden.CodeInUse, ended: ""} {
		w := newWorld(t, n, user)
		first := &api.UpdateClusterRequest{TrustDomain: "one.example", IdentityTtlNs: int64(warden.IdentityTTLMax)}
		do[*api.ChangeReply](t, w.Server, "UpdateCluster", first)
		do[*api.IssueIdentityReply](t, w.Server, "IssueIdentity", issueRequest("billing"))
		do[*api.ChangeReply](t, w.Server, "UpdateCluster", first) // The same domain keeps the CA.
		reply, err := call(t.Context(), w.Server, "UpdateCluster", &api.UpdateClusterRequest{TrustDomain: "two.example"})
		if code != "" || err != nil {
			wantError(t, "UpdateCluster", err, code, "web")
			continue
		}
		st := do[*api.IdentityStatusReply](t, w.Server, "IdentityStatus", &api.IdentityStatusRequest{})
		if st.Ca != nil || st.TrustDomain != "two.example" || st.TtlNs != first.IdentityTtlNs || !strings.Contains(fmt.Sprint(reply), "billing") {
			t.Errorf("UpdateCluster = %v, and IdentityStatus = %v; want a warning, the new domain and no CA", reply, st)
		}
	}
}

func TestStatusOfSVIDs(t *testing.T) {
	box, away, idle := worker("box"), worker("away"), worker("idle")
	web, one := holder("web", box)
	db, two := holder("db", away)
	w := newWorld(t, box, away, idle, web, one, db, two)
	do[*api.ChangeReply](t, w.Server, "RotateIdentity", &api.RotateIdentityRequest{})
	w.cluster.liveness[away.Id] = api.Liveness_LIVENESS_DOWN
	for left, want := range map[time.Duration]string{25 * time.Hour: "[]", 23 * time.Hour: "overdue on box;", -time.Hour: "expired on box;"} {
		end := time.Now().Add(left).UnixNano()
		w.cluster.svids = map[string]*api.IdentityState{box.Id: {Sequence: w.store.View().Cluster().WorkloadCa.Sequence, ExpiresNs: end}, idle.Id: {ExpiresNs: 1}}
		r := do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{})
		got := fmt.Sprint(slices.DeleteFunc(r.Unwell, func(line string) bool { return !strings.Contains(line, "SVID") }))
		if r.IdentityExpiresNs != end || !strings.Contains(got, want) {
			t.Errorf("with %s left, Status = %d, %s; want %d, %q", left, r.IdentityExpiresNs, got, end, want)
		}
		st := do[*api.IdentityStatusReply](t, w.Server, "IdentityStatus", &api.IdentityStatusRequest{})
		if st.Tasks != 2 || st.ExpiresNs != end || len(st.LateNodes) != 1 || st.LateNodes[0].Hostname != "away" || !st.LateNodes[0].Down {
			t.Errorf("IdentityStatus = %d tasks until %d, late %v; want 2 until %d, and only the node that is down", st.Tasks, st.ExpiresNs, st.LateNodes, end)
		}
	}
}

func TestWhoSeesOutsideHosts(t *testing.T) {
	for grants, sees := range map[string]bool{"maintainer:a": false, "auditor": true} {
		synctest.Test(t, func(t *testing.T) {
			w := newTenancy(t, typedGrants(grants), fullTenant("a"), fullTenant("x"))
			w.must(t, root, "RotateIdentity", &api.RotateIdentityRequest{Compromised: true})
			soon := issueRequest("billing")
			soon.TtlNs = int64(time.Hour)
			w.must(t, root, "IssueIdentity", soon)
			got := fmt.Sprint(w.must(t, w.alice, "IdentityStatus", &api.IdentityStatusRequest{}), w.must(t, w.alice, "Status", &api.StatusRequest{}))
			for text, want := range map[string]bool{
				"externals": sees, "requested by uid 0": sees, "7 days: billing": sees, "old workload CA: host-x": sees,
				"compromised:true": true, "next_cert": true, "is being replaced": true, "sealed_": false,
			} {
				if strings.Contains(got, text) != want {
					t.Errorf("the answers for %s contain %q = %v, want %v", grants, text, !want, want)
				}
			}
		})
	}
}
