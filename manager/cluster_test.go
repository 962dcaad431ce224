package manager

import (
	"context"
	"crypto"
	"crypto/tls"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/ca"
	"warden/clusterkeys"
	"warden/door"
	"warden/internal/clients/finding"
	"warden/join"
	"warden/secrets"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
)

// The subtests share a cluster of three managers, which is slow to start. The demotion comes last.
func TestOnlyManagersActAsPeers(t *testing.T) {
	c := newCluster(t)
	b, d := c.join(api.Role_ROLE_MANAGER, "b"), c.join(api.Role_ROLE_MANAGER, "d")
	worker := c.join(api.Role_ROLE_WORKER, "w")
	t.Run("WorkersDoors", func(t *testing.T) { testWorkersDoors(t, c.in(t), b, d, worker) })
	t.Run("ForwardedCaller", func(t *testing.T) { testForwardedCaller(t, c.in(t), b, d, worker) })
	t.Run("DemotedManagersDoors", func(t *testing.T) { testDemotedManagersDoors(t, c.in(t), b, d) })
}

// The status at a follower includes a change that the leader has just acknowledged.
func TestStatusOfAFollowerIsCurrent(t *testing.T) {
	c := newCluster(t)
	b := c.join(api.Role_ROLE_MANAGER, "b")
	services, nodes := 0, 2
	for i := range 6 {
		follower := b
		if c.leader(c.first, b) == b {
			follower = c.first
		}
		if i%2 == 0 {
			c.propose(store.Put(storetest.Service(fmt.Sprint("web", i), warden.DefaultZone), 0))
			services++
		} else { // The follower must also ask the leader about a new node.
			token := storetest.Token(api.Role_ROLE_WORKER)
			c.propose(store.Put(token, 0))
			c.propose(storetest.Join(storetest.Node(fmt.Sprint("w", i), token))...)
			nodes++
		}
		began, knowsLeader := time.Now(), follower.m.store.Leader() != ""
		status, err := follower.m.control.As(&api.Actor{Kind: "uid", Name: "0"}).Status(t.Context(), &api.StatusRequest{})
		// During an election, and after a second, the status rightly answers from the old state.
		lostLeader := slices.ContainsFunc(status.GetFindings(), func(f *api.Finding) bool { return f.Code == finding.NoLeader.Code })
		isExcused := !knowsLeader || lostLeader || time.Since(began) >= time.Second
		if err != nil || (int(status.Services) != services || len(status.Nodes) != nodes) && !isExcused {
			t.Errorf("Status() = %d services, %d nodes, %v, want %d and %d", status.GetServices(), len(status.GetNodes()), err, services, nodes)
		}
	}
}

// follower returns one of b and d that does not lead.
func (c *cluster) follower(b, d *host) *host {
	c.t.Helper()
	if c.leader(c.first, b, d) == b {
		return d
	}
	return b
}

// A worker's certificate opens the node door and nothing else, at any manager.
func testWorkersDoors(t *testing.T, c *cluster, b, d, worker *host) {
	for _, h := range []*host{c.first, b, d} {
		// The worker's record may not have reached this manager yet.
		await(t, "a worker is let in at the node door", func() bool {
			_, err := c.dial(h, worker.cert, warden.DoorNode)
			return err == nil
		})
		for _, name := range []string{warden.DoorPeer, warden.DoorRaft, warden.DoorControl} {
			if !c.refused(h, worker.cert, name) {
				t.Errorf("a worker at %s: let in", name)
			}
		}
	}
}

// The leader runs a user's forwarded call, and records the manager that sent it, whichever manager
// the request names. It refuses a call from a node or without a caller.
func testForwardedCaller(t *testing.T, c *cluster, b, d, worker *host) {
	var senders []string // more than one only after an election
	createZone := func(name string, caller *api.Actor) (reply *api.ForwardReply, err error) {
		t.Helper()
		req := &api.ForwardRequest{Method: api.Control_CreateZone_FullMethodName, Caller: caller, RequestId: warden.NewID(),
			Request: must[[]byte](t)(proto.Marshal(&api.CreateZoneRequest{Name: name}))}
		err = attempt(t, "a follower forwards a call", func() (err error) {
			follower := c.follower(b, d)
			senders = append(senders, follower.id)
			reply, err = follower.m.peers.Forward(t.Context(), api.Clone(req))
			return err
		})
		return reply, err
	}
	if reply, err := createZone("pci", &api.Actor{Kind: "uid", Name: "1000", Via: "liar"}); err != nil || len(reply.Reply) == 0 {
		t.Fatalf("Forward(a user's call) = %v, %v, want a reply", reply, err)
	}
	record := c.awaitRecord("the user's call", func(r *api.AuditRecord) bool { return r.Action == "create zone" && r.ActorName == "1000" })
	if record.Code != "" || !slices.Contains(senders, record.Via) {
		t.Errorf("the audit record = %v, want a success via one of %q", record, senders)
	}
	if _, err := createZone("dmz", &api.Actor{Kind: "node", Name: worker.id}); warden.CodeOf(err) != warden.CodeDenied {
		t.Errorf("Forward(a node's call) = %v, want [denied]", err)
	}
	if _, err := createZone("dmz", nil); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Forward(a call without a caller) = %v, want [invalid]", err)
	}
}

// awaitRecord waits until the first manager's audit log has a matching record, and returns it.
func (c *cluster) awaitRecord(what string, matches func(*api.AuditRecord) bool) (found *api.AuditRecord) {
	c.t.Helper()
	await(c.t, "the audit log names "+what, func() bool {
		err := c.first.m.store.Audit().Scan(c.t.Context(), auditlog.Range{}, func(_ uint64, line []byte) error {
			r, err := audit.ParseRecord(line)
			if err == nil && matches(r) {
				found = r
			}
			return err
		})
		return err == nil && found != nil
	})
	return found
}

// A manager's peer and raft connections end when its demotion is committed. From then on, its
// certificate opens only the node door.
func testDemotedManagersDoors(t *testing.T, c *cluster, b, d *host) {
	demoted := c.follower(b, d)
	var conns []*tls.Conn
	for _, name := range []string{warden.DoorPeer, warden.DoorRaft} {
		conn, err := c.dial(c.first, demoted.cert, name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		conns = append(conns, conn)
	}
	n := c.record(demoted)
	n.DesiredRole = api.Role_ROLE_WORKER
	c.propose(store.Put(n, n.Meta.Version))
	for _, conn := range conns {
		cut(t, conn)
	}
	await(t, "a demoted manager is let in at the node door", func() bool {
		_, err := c.dial(c.first, demoted.cert, warden.DoorNode)
		return err == nil
	})
	for _, name := range []string{warden.DoorPeer, warden.DoorRaft} {
		if !c.refused(c.first, demoted.cert, name) {
			t.Errorf("a demoted manager at %s: let in", name)
		}
	}
	await(t, "the demotion is done", func() bool { return c.record(demoted).Role == api.Role_ROLE_WORKER })
}

// An evicted manager is cut off when the eviction is committed. It gets no later key, and the
// certificates that it has issued to itself open no door.
func TestEvictedManager(t *testing.T) {
	c := newCluster(t)
	evil := c.join(api.Role_ROLE_MANAGER, "evil")
	secret, sv := storetest.Sealed(t, c.first.m.store.View().Cluster(), "db", "hunter2")
	c.propose(store.Put(secret, 0), store.Put(sv, 0))
	old := api.Clone(c.first.m.store.View().Cluster())

	// It knows the issuing CA's key: a leaf of an ID that nobody has, and one of the first
	// manager's.
	_, ghost, _ := issueLeaf(t, c.authority, warden.NewID(), ca.RoleManager)
	_, double, _ := issueLeaf(t, c.authority, c.first.id, ca.RoleManager)
	for what, cert := range map[string]*tls.Certificate{"an unknown ID": ghost, "another's ID": double} {
		for _, name := range []string{warden.DoorPeer, warden.DoorRaft, warden.DoorNode} {
			if conn, err := c.dial(c.first, cert, name); err == nil {
				t.Logf("%s at %s: no answer yet", what, name)
				cut(t, conn) // at the latest when the manager has caught up
			}
		}
	}
	var conns []*tls.Conn
	for _, name := range []string{warden.DoorPeer, warden.DoorRaft, warden.DoorNode} {
		conn, err := c.dial(c.first, evil.cert, name)
		if err != nil {
			t.Fatal(name, err)
		}
		conns = append(conns, conn)
	}
	c.withholdVote(t.Context(), evil)
	c.evict(evil)
	since := c.first.m.store.View().Tombstone(evil.id).GetMeta().GetIndex()
	var done, todo []string
	err := attempt(t, "the keys are rotated", func() (err error) {
		c.leads(c.first, evil)
		done, todo, err = c.first.m.keys.RotateKeys(t.Context(), &api.Actor{Kind: "uid", Name: "0"}, since)
		return err
	})
	if err != nil || len(done) == 0 || len(todo) == 0 || since == 0 {
		t.Fatalf("RotateKeys = %q, %q, %v", done, todo, err)
	}
	for _, conn := range conns {
		cut(t, conn)
	}
	members := must[[]store.Member](t)(c.first.m.store.Configuration())
	if len(members) != 1 || members[0].ID != c.first.id {
		t.Errorf("members = %+v", members)
	}
	now := c.first.m.store.View().Cluster()
	if heard := evil.m.store.View().Cluster(); string(heard.Keyset) != string(old.Keyset) || string(heard.IssuingCert) != string(old.IssuingCert) {
		t.Error("the evicted manager was sent the new keys")
	}
	for _, name := range []string{warden.DoorPeer, warden.DoorRaft} {
		if !c.refused(c.first, evil.cert, name) {
			t.Errorf("an evicted manager at %s: let in", name)
		}
	}
	// The new generation is trusted, the first manager's own key still is by its record, and the
	// secret opens, but not to the old keyset.
	if string(now.IssuingCert) == string(old.IssuingCert) || now.IssuingGeneration != 2 || now.KeysetGeneration != 2 {
		t.Error("nothing was rotated")
	}
	storetest.Reveals(t, c.first.m.keys.OpenSecret, sv, "hunter2")
	v := c.first.m.store.View().SecretVersion(sv.SecretId, 1)
	oldKeys := must[*secrets.Keyset](t)(secrets.ParseKeyset(old.Keyset))
	if _, err := secrets.OpenVersion(oldKeys, c.id, sv.SecretId, 1, sv.Ciphertext, sv.WrappedKey); err != nil {
		t.Errorf("OpenVersion(the old keyset, the secret before the rotation) = %v", err)
	}
	if _, err := secrets.OpenVersion(oldKeys, c.id, sv.SecretId, 1, v.Ciphertext, v.WrappedKey); warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("OpenVersion(the old keyset, the resealed secret) = %v, want [corrupt]", err)
	}
	ks := must[*secrets.Keyset](t)(secrets.ParseKeyset(now.Keyset))
	if primary := must[[]byte](t)(must[*secrets.Keyset](t)(ks.OnlyPrimary()).Bytes()); len(primary) != len(now.Keyset) {
		t.Error("the keyset has older keys")
	}
	if _, err := c.dial(c.first, c.first.cert, warden.DoorNode); err != nil {
		t.Errorf("a recorded key under the distrusted CA: %v", err)
	}
	c.join(api.Role_ROLE_WORKER, "after") // under the new CA

	// A repeated call reports the same number of steps and rotates nothing. Another rotation would
	// replace all leaves, so its answer would be lost too.
	again, _, err := c.first.m.keys.RotateKeys(t.Context(), &api.Actor{Kind: "uid", Name: "0"}, since)
	if n := c.first.m.store.View().Cluster(); err != nil || len(again) != len(done) || n.IssuingGeneration != 2 || n.KeysetGeneration != 2 {
		t.Errorf("the repeated RotateKeys = %q, %v with generations %d and %d, want %d steps and generation 2",
			again, err, n.IssuingGeneration, n.KeysetGeneration, len(done))
	}
}

// Outgoing connections to a manager end when it is evicted or demoted. Otherwise its answers, such
// as the logs of tasks, would still be trusted.
func TestI4NothingIsAskedOfAnEvictedManager(t *testing.T) {
	for what, end := range map[string]func(*cluster, *host){
		"evicted": (*cluster).evict,
		"demoted": func(c *cluster, h *host) {
			n := c.record(h)
			n.DesiredRole = api.Role_ROLE_WORKER
			c.propose(store.Put(n, n.Meta.Version))
		},
	} {
		t.Run(what, func(t *testing.T) {
			c := newCluster(t)
			evil := c.join(api.Role_ROLE_MANAGER, "evil")
			open := must[api.PeerClient](t)(c.first.m.peers.Client(evil.id))
			ask := func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				_, err := open.Recipient(ctx, &api.RecipientRequest{})
				return err
			}
			await(t, "it answers", func() bool { return ask() == nil })
			c.withholdVote(t.Context(), evil)
			end(c, evil)
			await(t, "the connection is cut", func() bool { return ask() != nil })
			if _, err := c.first.m.peers.Client(evil.id); warden.CodeOf(err) != warden.CodeUnavailable {
				t.Errorf("a client for it: %v", err)
			}
		})
	}
}

// A repeated join with the same token and key gets the same node and certificate. A used-up token,
// a member's key with another token, and an evicted node's key are refused.
func TestAdmit(t *testing.T) {
	c := newCluster(t)
	ask := func(h *host, token func(*api.Token)) (*api.JoinGrant, error) {
		return join.Join(t.Context(), c.first.address, c.mint(api.Role_ROLE_WORKER, token), join.Request{Key: h.key, Hostname: "w"}, nil)
	}
	one := c.mint(api.Role_ROLE_WORKER, func(r *api.Token) { r.UsesMax = 1 })
	req := join.Request{Key: must[crypto.Signer](t)(ca.NewKey()), Hostname: "w"}
	grant, err := join.Join(t.Context(), c.first.address, one, req, nil)
	if err != nil {
		t.Fatal(err)
	}
	again, err := join.Join(t.Context(), c.first.address, one, req, nil)
	if err != nil || again.NodeId != grant.NodeId || string(again.Chain[0]) != string(grant.Chain[0]) {
		t.Errorf("a repeat = %v, %v", again, err)
	}
	if _, err := join.Join(t.Context(), c.first.address, one, join.Request{Key: must[crypto.Signer](t)(ca.NewKey()), Hostname: "x"}, nil); warden.CodeOf(err) != warden.CodeUsedUp {
		t.Errorf("a second use: %v", err)
	}
	if _, err := join.Join(t.Context(), c.first.address, c.mint(api.Role_ROLE_WORKER, nil), req, nil); warden.CodeOf(err) != warden.CodeWrongKey {
		t.Errorf("the key with another token: %v", err)
	}
	worker := c.join(api.Role_ROLE_WORKER, "gone")
	c.evict(worker)
	if _, err := ask(worker, nil); warden.CodeOf(err) != warden.CodeEvicted {
		t.Errorf("an evicted node's key: %v", err)
	}
}

// A renewal is tied to the key that it replaces, and only a handshake with the new key makes it the
// current one.
func TestRenewalIsTiedToTheKeyItReplaces(t *testing.T) {
	c := newCluster(t)
	w := c.join(api.Role_ROLE_WORKER, "w")
	m := c.first.m
	next := must[crypto.Signer](t)(ca.NewKey())
	csr := must[[]byte](t)(ca.NewCSR(next))
	if _, err := m.admission.Renew(t.Context(), w.id, [32]byte{1}, csr, "test"); warden.CodeOf(err) != warden.CodeWrongKey {
		t.Errorf("for another session's key: %v", err)
	}
	if _, err := m.admission.Renew(t.Context(), w.id, w.identity.KeyHash, must[[]byte](t)(ca.NewCSR(w.key)), "test"); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("for the same key: %v", err)
	}
	if _, err := m.admission.Renew(t.Context(), w.id, w.identity.KeyHash, must[[]byte](t)(ca.NewCSR(c.first.key)), "test"); warden.CodeOf(err) != warden.CodeWrongKey {
		t.Errorf("for another node's key: %v", err)
	}
	inst, err := m.admission.Renew(t.Context(), w.id, w.identity.KeyHash, csr, "test")
	if err != nil || inst.Role != api.Role_ROLE_WORKER {
		t.Fatalf("issue = %v, %v", inst, err)
	}
	if n := c.record(w); string(n.KeyHash) != string(w.identity.KeyHash[:]) || len(n.NextKeyHash) != 32 {
		t.Error("the record does not hold both keys")
	}
	cert := &tls.Certificate{Certificate: inst.Chain, PrivateKey: next}
	for range 2 {
		if _, err := c.dial(c.first, cert, warden.DoorNode); err != nil {
			t.Fatal(err)
		}
	}
	await(t, "the new key is the current one", func() bool { return len(c.record(w).NextKeyHash) == 0 })
	if !c.refused(c.first, w.cert, warden.DoorNode) {
		t.Error("the replaced key opens the node door")
	}
	if _, err := m.admission.Renew(t.Context(), w.id, w.identity.KeyHash, csr, "test"); warden.CodeOf(err) != warden.CodeWrongKey {
		t.Errorf("a renewal by the replaced key: %v", err)
	}
	conn, err := door.Dial(t.Context(), c.first.address, warden.DoorNode, cert, door.Expect{Trust: ca.Trust{Root: c.root}, NodeID: c.first.id, KeyHashes: [][32]byte{c.first.identity.KeyHash}})
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

// The answer to a report extends a lease. A leader that has lost its majority must therefore not
// answer, even before it notices the loss.
func TestALeaderWithoutAMajorityRefusesReports(t *testing.T) {
	c := newCluster(t)
	b := c.join(api.Role_ROLE_MANAGER, "b")
	leader, other := c.roles(c.first, b)
	report := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := leader.m.leader.Report(ctx, other.id, &api.ReportRequest{LockState: clusterkeys.LockUnlocked, ApplyVersion: warden.ApplyVersion})
		return err
	}
	await(t, "a leader takes a report", func() bool {
		c.leads(leader, other)
		return report() == nil
	})
	// it hears nothing from here on, and raft waits for 500 ms
	if err := other.m.transport.Close(); err != nil {
		t.Fatal(err)
	}
	if err := report(); err == nil {
		t.Error("a leader that nobody follows took a report")
	}
}

// If the leader hangs, a manager gives up its report and sends it to the next leader.
func TestReportsOfTasksEnd(t *testing.T) {
	c := newCluster(t)
	b := c.join(api.Role_ROLE_MANAGER, "b")
	leader, other := c.roles(c.first, b)
	leader.clock.Lock() // it gives no command a time, so nothing that it is told comes to an end
	ended := make(chan error, 1)
	go func() {
		ended <- other.m.reporter.Tasks(context.Background(), []*api.NodeTaskReport{{NodeId: other.id, Report: &api.TaskReport{TaskId: "gone"}}})
	}()
	select {
	case err := <-ended:
		leader.clock.Unlock()
		if err == nil {
			t.Error("a report was taken by a leader that hangs")
		}
	case <-time.After(20 * time.Second):
		leader.clock.Unlock()
		t.Error("a report to a leader that hangs does not end")
	}
}
