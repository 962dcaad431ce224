package daemon

import (
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/test/companytest"
	"warden/test/testcluster"
)

// scrape returns the daemon's page of metrics.
func (p *place) scrape() string {
	p.t.Helper()
	resp, err := http.Get("http://" + p.cfg.Metrics + "/metrics")
	if err != nil {
		p.t.Fatal(err)
	}
	defer resp.Body.Close()
	return string(must[[]byte](p.t)(io.ReadAll(resp.Body)))
}

// A manager serves its revocation lists without authentication. A daemon outside a cluster says why
// it has none.
func TestRevocationListsOverHTTP(t *testing.T) {
	p := newPlace(t)
	p.cfg.CRL = testcluster.Address(2379)
	p.start()
	get := func(name string, want int) []byte {
		t.Helper()
		resp := must[*http.Response](t)(http.Get("http://" + p.cfg.CRL + name))
		defer resp.Body.Close()
		b := must[[]byte](t)(io.ReadAll(resp.Body))
		if resp.StatusCode != want {
			t.Fatalf("GET %s = %s: %s, want %d", name, resp.Status, b, want)
		}
		return b
	}
	if b := get("/root.crl", http.StatusServiceUnavailable); !strings.Contains(string(b), "no manager") {
		t.Errorf("before init: %s", b)
	}
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen}))
	for _, name := range []string{"/issuing.crl", "/root.crl"} {
		must[*x509.RevocationList](t)(x509.ParseRevocationList(get(name, http.StatusOK)))
	}
	get("/", http.StatusNotFound)

	change := func(c *api.CompanyChange) *api.CompanyCA {
		must[*api.ChangeReply](t)(p.ctl.UpdateCluster(t.Context(), &api.UpdateClusterRequest{CompanyCa: c}))
		return must[*api.IdentityStatusReply](t)(p.ctl.IdentityStatus(t.Context(), &api.IdentityStatusRequest{})).CompanyCa
	}
	install := func(overlap time.Duration) *api.CompanyIssuer {
		asked := change(&api.CompanyChange{Of: &api.CompanyChange_Request{Request: &api.CompanyLimits{Domains: []string{"example.org"}}}})
		certs := companytest.New(t, time.Now()).Sign(t, asked.Request.Csr, time.Now(), 24*time.Hour)
		answer := &api.CompanyInstall{Certs: certs, OverlapNs: int64(overlap)}
		return change(&api.CompanyChange{Of: &api.CompanyChange_Install{Install: answer}}).Newest()
	}
	if b := get("/company.crl", http.StatusNotFound); !strings.Contains(string(b), "no company CA") {
		t.Errorf("without a company CA: %s", b)
	}
	signing := install(0)
	install(time.Hour)
	if got := get("/company.crl", http.StatusOK); len(got) == 0 || string(got) != string(signing.Crl) {
		t.Error("/company.crl is not the list of the CA that signs")
	}
}

// Metrics are there in every state of the daemon, and say which; they say what Info and Status say.
func TestMetricsInEveryState(t *testing.T) {
	p := newPlace(t)
	l := must[net.Listener](t)(net.Listen("tcp", testcluster.Address(2378)))
	p.cfg.Metrics = l.Addr().String()
	if err := p.run(); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Fatalf("a daemon whose metrics have no port = %v", err)
	}
	l.Close()
	p.start()
	wants := func(when string, lines ...string) {
		t.Helper()
		text := p.scrape()
		for _, want := range lines {
			not, absent := strings.CutPrefix(want, "!")
			if strings.Contains(text, "\n"+not) == absent {
				t.Errorf("%s: want %s in\n%s", when, want, text)
			}
		}
	}
	wants("before init", `warden_node_state{state="uninitialized"} 1`, `warden_build_info{version="test"} 1`, "go_goroutines ", "!warden_raft", "!warden_lock_state", "!warden_leaf")
	if i := p.info(); i.Facts != nil {
		t.Error("facts came unasked")
	}
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen}))
	wants("after init", `warden_node_state{state="running"} 1`, `warden_raft_leader 1`, `warden_cluster_nodes{role="manager"} 1`, `warden_lock_state{state="unlocked"} 1`, "warden_leaf_not_after_timestamp_seconds ",
		"warden_cluster_root_not_after_timestamp_seconds ", "warden_leader_nodes")
	i := must[*api.InfoReply](t)(p.local.Info(t.Context(), &api.InfoRequest{Facts: true}))
	st := must[*api.StatusReply](t)(p.ctl.Status(t.Context(), &api.StatusRequest{}))
	for what, f := range map[string]*api.Facts{"Info": i.Facts, "Status": st.Facts} {
		if f.GetNode().GetState() != StateRunning || f.GetManager().GetRaft().GetTerm() == 0 || f.GetCluster().GetManagers() != 1 || f.GetLeader() == nil || f.GetVersion() != "test" {
			t.Errorf("facts of %s = %v", what, f)
		}
	}
	wants("while it leads", fmt.Sprintf("warden_raft_term %d\n", st.Facts.Manager.Raft.Term))
	if _, err := p.local.Leave(t.Context(), &api.LeaveRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	wants("after the leave", `warden_node_state{state="uninitialized"} 1`, "!warden_raft", "!warden_leader", "!warden_lock_state")
	if err := p.stop(); err != nil {
		t.Fatal(err)
	}
	if c, err := net.Dial("tcp", p.cfg.Metrics); err == nil {
		c.Close()
		t.Error("the port is open after the daemon")
	}
}
