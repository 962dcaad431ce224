package admission_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/admission"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/join"
	"warden/store"
	"warden/store/storetest"
)

func TestTheHintForAUsedUpTokenNamesItsZone(t *testing.T) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone, token.Uses, token.UsesMax = "prod", 1, 1
	s := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(token))
	r := admission.New(admission.Config{Store: s, Logger: slog.New(slog.DiscardHandler)})
	_, err := r.Admit(t.Context(), join.Admission{TokenID: token.Id})
	if hint := warden.HintOf(err); !strings.Contains(hint, "join-token --zone prod worker") {
		t.Errorf("Admit() = %v with the hint %q, want a command for zone prod", err, hint)
	}
}

func TestAnOldDaemonCannotJoin(t *testing.T) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	s := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(token))
	r := admission.New(admission.Config{Store: s, Propose: s.Propose, Logger: slog.New(slog.DiscardHandler)})
	_, err := r.Admit(t.Context(), join.Admission{TokenID: token.Id, ApplyVersion: 1})
	if warden.CodeOf(err) != warden.CodeUnsupported || !strings.Contains(err.Error(), "runs release 0.1") {
		t.Errorf("Admit(release 0.1) = %v, want [unsupported] with the release", err)
	}
	if uses := s.View().Token(token.Id).Uses; uses != 0 {
		t.Errorf("the token has %d uses, want 0", uses)
	}
}

// withNode returns a registrar of a cluster that has the node, and the records of the node that the
// registrar proposes. Each proposal fails.
func withNode(t *testing.T, n *api.Node) (*admission.Registrar, *[]*api.Node) {
	cluster, _, err := clusterkeys.NewRecord(warden.NewID(), clusterkeys.Maker{Now: time.Now(), LeafTTL: warden.LeafTTLDefault})
	if err != nil {
		t.Fatal(err)
	}
	cluster.Meta, cluster.DekGeneration = &api.Meta{Version: 1}, 7
	n.Id, n.Meta, n.Zone, n.LeafZone = warden.NewID(), &api.Meta{Version: 1}, warden.DefaultZone, warden.DefaultZone
	n.DesiredRole, n.LeafRole = n.Role, n.Role
	s := storetest.New(t, store.Wrap(cluster), store.Wrap(storetest.Zone(warden.DefaultZone)), store.Wrap(n))
	self, logger, proposed := warden.NewID(), slog.New(slog.DiscardHandler), new([]*api.Node)
	propose := func(_ context.Context, c *api.Command) (*api.Result, error) {
		*proposed = append(*proposed, c.Operations[0].GetPut().GetObject().GetNode())
		return nil, warden.Errorf(warden.CodeUnavailable, "", "no leader")
	}
	keys := clusterkeys.New(clusterkeys.Config{NodeID: self, Store: s, Logger: logger})
	return admission.New(admission.Config{NodeID: self, Store: s, Keys: keys, Propose: propose, Logger: logger}), proposed
}

// After the issuing CA was replaced, a repeated join gets a new leaf only if the node may never
// have received its first one.
func TestWhenARepeatedJoinGetsANewLeaf(t *testing.T) {
	csr := check(ca.ParseCSR(check(ca.NewCSR(check(ca.NewKey())))))
	for name, c := range map[string]struct {
		change func(*api.Node)
		want   bool
	}{
		"no sign of the node": {func(*api.Node) {}, true},
		"a session":           {func(n *api.Node) { n.Description = &api.NodeDescription{} }, false},
		"a begun renewal":     {func(n *api.Node) { n.NextKeyHash = storetest.Hash() }, false},
		"a finished renewal":  {func(n *api.Node) { n.KeyHash = storetest.Hash() }, false},
	} {
		n := &api.Node{Role: api.Role_ROLE_WORKER, TokenId: "token", KeyHash: csr.KeyHash[:], JoinKeyHash: csr.KeyHash[:]}
		c.change(n)
		r, proposed := withNode(t, n)
		grant, err := r.Admit(t.Context(), join.Admission{TokenID: "token", Parsed: csr, KeyHash: csr.KeyHash})
		if issues := len(*proposed) > 0; issues != c.want || (grant == nil) != c.want {
			t.Errorf("Admit(after %s) = %v, with a new leaf: %t, want %t", name, err, issues, c.want)
		}
	}
}
