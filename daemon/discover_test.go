package daemon

import (
	"crypto"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/discovery"
	"warden/join"
	"warden/test/backend"
	"warden/test/testca"
	"warden/test/testcluster"
	"warden/tokens"
)

// discovering returns a place whose daemon asks at the URL.
func discovering(t *testing.T, url string) *place {
	p := newPlace(t)
	p.cfg.Discovery = must[*discovery.Source](t)(discovery.Parse(url, func(string) string { return "" }))
	return p
}

// giveToken makes the daemon join by itself at its next start, and writes the file unless text is
// empty.
func (p *place) giveToken(text string) {
	if p.cfg.JoinTokenFile == "" {
		p.cfg.JoinTokenFile = filepath.Join(filepath.Dir(p.cfg.StateDir), "token")
	}
	if text != "" {
		testca.Replace(p.t, p.cfg.JoinTokenFile, []byte(text))
	}
}

func (p *place) token(role api.Role) string {
	return must[*api.CreateTokenReply](p.t)(p.ctl.CreateToken(p.t.Context(), &api.CreateTokenRequest{Role: role})).Token
}

func (p *place) awaitSession() {
	p.t.Helper()
	await(p.t, "the node has a session", func() bool { return p.info().SessionManager != "" })
}

func (p *place) hasTrouble(text string) bool {
	return slices.ContainsFunc(p.info().Troubles, func(e *api.ErrorDetail) bool { return strings.Contains(e.Text, text) })
}

// wantNoJoin restarts a daemon that has a token file, and wants it to stay out.
func (p *place) wantNoJoin() {
	p.t.Helper()
	p.end()
	p.start()
	if info := p.info(); info.State != StateUninitialized || !strings.Contains(info.Message, "does not join by itself") {
		p.t.Errorf("after a restart, the daemon is %s: %q; want that it does not join by itself", info.State, info.Message)
	}
}

// TestDiscoveryThroughEtcd follows one cluster through everything that changes the registrations.
func TestDiscoveryThroughEtcd(t *testing.T) {
	t.Parallel()
	server := testcluster.Address(12379)
	backend.Etcd(t, "http://"+server)
	url := "etcd://" + server + "/prod"
	m1, m2, w := discovering(t, url), discovering(t, url), discovering(t, url)
	registered := func(managers ...*place) {
		t.Helper()
		var want []string
		for _, m := range managers {
			want = append(want, m.cfg.Listen)
		}
		slices.Sort(want)
		testcluster.Await(t, 2*time.Minute, func() error {
			got, err := w.cfg.Discovery.Find(t.Context())
			if slices.Sort(got); !slices.Equal(got, want) || err != nil && warden.CodeOf(err) != warden.CodeNotFound {
				return fmt.Errorf("registered = %q, %v, want %q", got, err, want)
			}
			return nil
		})
	}
	// A change of role needs a leader.
	setRole := func(id string, role api.Role) {
		t.Helper()
		testcluster.Await(t, 2*time.Minute, func() error {
			_, err := m1.ctl.UpdateNode(t.Context(), &api.UpdateNodeRequest{Reference: id, Role: role})
			return err
		})
	}

	log := new(page)
	w.cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	w.giveToken("")
	w.start()
	w.awaitTrouble("the file does not exist", "join-token")
	m1.start()
	must[*api.InitReply](t)(m1.local.Init(t.Context(), &api.InitRequest{Advertise: m1.cfg.Listen}))
	registered(m1)
	forManager, forWorker := m1.token(api.Role_ROLE_MANAGER), m1.token(api.Role_ROLE_WORKER)
	w.giveToken(forManager)
	w.awaitTrouble("the token is for a manager", "join-token worker")
	if n := m1.nodes(); n != 1 {
		t.Fatalf("after a manager's token, the cluster has %d nodes, want 1", n)
	}
	w.giveToken("\ufeff# for workers\r\n" + forWorker + "\r\n")
	w.awaitSession()
	if info := w.info(); info.Role != api.Role_ROLE_WORKER || info.Discovery != url || len(info.Troubles) > 0 {
		t.Errorf("Info = %v, want a worker with the URL and without troubles", info)
	}

	m2.start()
	second := m2.join(m1, api.Role_ROLE_WORKER).NodeId
	m2.awaitSession()
	setRole(second, api.Role_ROLE_MANAGER)
	registered(m1, m2)
	await(t, "all nodes know both managers", func() bool {
		_, state := m1.node(second)
		return state.Raft == "voter" && !slices.ContainsFunc([]*place{m1, m2, w}, func(p *place) bool {
			l, _ := readManagers(p.cfg.StateDir)
			return len(l.Managers) != 2
		})
	})

	m1.end()
	m2.end()
	registered()
	await(t, "the worker says that discovery is empty", func() bool { return w.hasTrouble("no manager is registered") })
	for _, m := range []*place{m1, m2} {
		m.cfg.Listen = testcluster.Address(2378)
		m.cfg.Advertise = m.cfg.Listen
		m.start()
	}
	registered(m1, m2)
	w.awaitSession()
	await(t, "the records have the new addresses", func() bool {
		l, _ := readManagers(w.cfg.StateDir)
		return infoOf(l, second).GetAddress() == m2.cfg.Listen && infoOf(l, m1.info().NodeId).GetAddress() == m1.cfg.Listen
	})

	setRole(second, api.Role_ROLE_WORKER)
	registered(m1)

	must[*api.RemoveNodeReply](t)(m1.ctl.RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: w.info().NodeId, Force: true}))
	await(t, "the worker is evicted", func() bool { return w.info().State == StateEvicted })
	w.wantNoJoin()
	await(t, "the manager is demoted", func() bool { return m2.info().Role == api.Role_ROLE_WORKER })
	must[*api.LeaveReply](t)(m2.local.Leave(t.Context(), &api.LeaveRequest{Force: true}))
	m2.end()
	m2.giveToken(forWorker)
	m2.wantNoJoin()
	w.end()
	for _, token := range []string{forManager, forWorker} {
		if strings.Contains(log.text.String(), strings.Split(token, "-")[4]) {
			t.Error("the log has the secret of a token")
		}
	}
}

// impostor serves TLS with this identity at every door. It fails the test if a client completes a
// handshake, which the client must do before it shows its certificate, sends a proof of its token,
// or takes an order.
func impostor(t *testing.T, what string, id autolock.Identity, dialled *atomic.Int32) string {
	address, _ := backend.Serve(t, func(c net.Conn) {
		if poseAs(t, id, c) == nil {
			t.Errorf("%s has completed a handshake", what)
		}
		dialled.Add(1)
	})
	return address
}

func poseAs(t *testing.T, id autolock.Identity, c net.Conn) error {
	cert := tls.Certificate{Certificate: id.Chain}
	if err := id.Key.Use(func(der []byte) (err error) { cert.PrivateKey, err = ca.ParseKey(der); return err }); err != nil {
		t.Error(err)
	}
	return tls.Server(c, &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{warden.DoorJoin, warden.DoorNode, warden.DoorRaft}}).Handshake()
}

func TestHostileDiscoveryOnlyDelays(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "managers")
	offer := func(addresses ...string) { testca.Replace(t, file, []byte(strings.Join(addresses, "\n"))) }
	m, stolen, w := founded(t), newPlace(t), discovering(t, "file://"+file)
	stolen.start()
	stolen.join(m, api.Role_ROLE_WORKER)
	stolen.end()
	genuine := m.identity()
	forged := newPKI(t, genuine.ClusterID).node(t, genuine.NodeID, ca.RoleManager)
	withRoot, withoutKey := forged, forged
	withRoot.Chain, withoutKey.Chain = [][]byte{forged.Chain[0], forged.Chain[1], genuine.Chain[2]}, genuine.Chain
	var hostile []string
	var counts []*atomic.Int32
	for what, id := range map[string]autolock.Identity{
		"another CA with the same names": forged, "another CA below the public root": withRoot, "the manager's chain without its key": withoutKey,
		"a worker's key": stolen.identity(), "another cluster's manager": newPKI(t, warden.NewID()).node(t, warden.NewID(), ca.RoleManager),
	} {
		counts = append(counts, new(atomic.Int32))
		hostile = append(hostile, impostor(t, what, id, counts[len(counts)-1]))
	}
	allDialled := func() {
		t.Helper()
		for _, n := range counts {
			n.Store(0)
		}
		await(t, "the node has dialled each impostor", func() bool { return !slices.ContainsFunc(counts, func(n *atomic.Int32) bool { return n.Load() == 0 }) })
	}
	tarpit, _ := backend.Serve(t, backend.Tarpit)
	dead, _, _ := net.SplitHostPort(testcluster.Address(1))
	flood := dead + ":[20001:20080]"

	// The node joins although the manager comes last, behind a tarpit.
	offer(hostile...)
	w.giveToken(m.once(api.Role_ROLE_WORKER))
	w.start()
	allDialled()
	offer(append(hostile, tarpit, m.cfg.Listen)...)
	w.awaitSession()
	node := w.info().NodeId

	// Even with a loose pin, the node accepts no impostor, and returns to its known manager.
	offer(append(hostile, tarpit)...)
	m.end()
	w.end()
	old := time.Now().Add(-2 * warden.PinStale)
	if err := os.Chtimes(w.path(managersFile), old, old); err != nil {
		t.Fatal(err)
	}
	stored := string(must[[]byte](t)(os.ReadFile(w.path(managersFile))))
	w.start()
	allDialled()
	offer(append(hostile, tarpit, flood)...)
	if now := string(must[[]byte](t)(os.ReadFile(w.path(managersFile)))); now != stored {
		t.Errorf("the list of managers = %s, want %s", now, stored)
	}
	m.start()
	w.awaitSession()

	// The manager moves, and the back end names only a relay. The node does not stay with the
	// relay.
	var relayed atomic.Int32
	m.end()
	moved := testcluster.Address(2377)
	relay, _ := backend.Serve(t, func(c net.Conn) {
		defer relayed.Add(-1)
		relayed.Add(1)
		backend.Relay(c, moved)
	})
	offer(append(hostile, relay)...)
	m.cfg.Listen, m.cfg.Advertise = moved, moved
	await(t, "the session has ended", func() bool { return w.info().SessionManager == "" })
	m.start()
	w.awaitSession()
	await(t, "the session has left the relay", func() bool { return relayed.Load() == 0 && w.info().SessionManager != "" })
	if l, _ := readManagers(w.cfg.StateDir); w.info().NodeId != node || len(l.Managers) != 1 || l.Managers[0].Address != moved {
		t.Errorf("the worker is %s with the list %v, want %s with the manager at %s", w.info().NodeId, l, node, moved)
	}
}

func TestANodeThatLostItsKeyDoesNotJoinByItself(t *testing.T) {
	t.Parallel()
	p := discovering(t, testcluster.Address(2377))
	p.becomeWorker(newPKI(t, warden.NewID()).node(t, warden.NewID(), ca.RoleWorker))
	p.giveToken("")
	p.start()
	p.end()
	if err := os.RemoveAll(p.path(identityDir)); err != nil {
		t.Fatal(err)
	}
	p.start()
	p.wantNoJoin()
}

// TestDiscoveryAndALoosePin holds what docs/secure/threats.md says about a removed manager.
func TestDiscoveryAndALoosePin(t *testing.T) {
	t.Parallel()
	cluster, p := newPKI(t, warden.NewID()), newPlace(t)
	worker, minted := cluster.node(t, warden.NewID(), ca.RoleWorker), cluster.node(t, warden.NewID(), ca.RoleManager)
	p.becomeWorker(worker)
	i := must[*identity](t)(openIdentity(p.cfg.StateDir, worker, nil))
	address, _ := backend.Serve(t, func(c net.Conn) { poseAs(t, minted, c) })
	accepts := func(when string, want bool) {
		t.Helper()
		if id, err := identify(t.Context(), i, nil, address); (id == minted.NodeID) != want {
			t.Errorf("%s: identify = %q, %v, want accepted = %v", when, id, err, want)
		}
	}
	accepts("with a fresh list", false)
	i.contact = time.Now().Add(-2 * warden.PinStale)
	accepts("with a stale list", true)
	issuer := sha256.Sum256(minted.Chain[1])
	i.managers.DistrustedIssuers = issuer[:]
	accepts("with a stale list that distrusts the issuer", false)
}

func TestAHangingBackEndHoldsNothingUp(t *testing.T) {
	t.Parallel()
	server, cut := backend.Serve(t, backend.Tarpit)
	m, w := discovering(t, "etcd://"+server), discovering(t, "zk://"+server)
	m.start()
	must[*api.InitReply](t)(m.local.Init(t.Context(), &api.InitRequest{Advertise: m.cfg.Listen}))
	w.giveToken(m.token(api.Role_ROLE_WORKER))
	w.start()
	w.join(m, api.Role_ROLE_WORKER) // by hand, while the daemon waits for the back end
	w.awaitSession()
	await(t, "the status says that the manager is not registered", func() bool {
		cut()
		return m.hasTrouble("registering this manager")
	})
	m.end()
	await(t, "the session has ended", func() bool { return w.info().SessionManager == "" })
	m.start()
	w.awaitSession()
}

func TestAQuietSessionKeepsThePinTight(t *testing.T) {
	t.Parallel()
	m, w := founded(t), newPlace(t)
	w.start()
	w.join(m, api.Role_ROLE_WORKER)
	w.end()
	d := newDaemon(t.Context(), w.cfg)
	if err := d.load(); err != nil {
		t.Fatal(err)
	}
	defer d.halt()
	i := d.node.now().identity
	swap := func(contact time.Time) (was time.Time) {
		i.mu.Lock()
		defer i.mu.Unlock()
		was, i.contact = i.contact, contact
		return was
	}
	await(t, "the node has a session", func() bool { return d.report.info().SessionManager != "" })
	old := time.Now().Add(-warden.PinStale / 2)
	swap(old)
	for range 2 { // The session's first list of managers may count as one contact.
		await(t, "a heartbeat counts as contact", func() bool { return swap(old).After(old) })
	}
	d.halt()
	swap(time.Time{})
	if i.keepTight(); !swap(time.Time{}).IsZero() {
		t.Error("a heartbeat has tightened a loose pin, although no list of managers has arrived")
	}
}

// TestOverlappingJoinsMakeOneNode sends one request to the leader and to a follower at once.
func TestOverlappingJoinsMakeOneNode(t *testing.T) {
	t.Parallel()
	leader, follower := founded(t), newPlace(t)
	follower.start()
	follower.join(leader, api.Role_ROLE_MANAGER)
	follower.awaitSession()
	token := must[tokens.Token](t)(tokens.Parse(leader.once(api.Role_ROLE_WORKER)))
	request := join.Request{Key: must[crypto.Signer](t)(ca.NewKey()), Hostname: "h"}
	ids := make([]string, 6)
	var joins sync.WaitGroup
	for k := range ids {
		joins.Go(func() {
			at := []*place{leader, follower}[k%2].cfg.Listen
			for end := time.Now().Add(time.Minute); ids[k] == ""; {
				grant, err := askManagers(t.Context(), []string{at}, token, request)
				// On a busy machine, the managers may have an election.
				if ids[k] = grant.GetNodeId(); err != nil && (!api.Transient(err) || time.Now().After(end) || !warden.Sleep(t.Context(), joinRetryMin)) {
					t.Errorf("askManagers(%s) = %v, want a grant", at, err)
					return
				}
			}
		})
	}
	if joins.Wait(); len(slices.Compact(ids)) != 1 {
		t.Errorf("the joins have made the nodes %q, want one", ids)
	}
}

func TestReadToken(t *testing.T) {
	minted := must[tokens.Token](t)(tokens.Mint([32]byte{1}))
	var text, other string
	minted.Text().Use(func(b []byte) error { text = string(b); return nil })
	must[tokens.Token](t)(tokens.Mint([32]byte{1})).Text().Use(func(b []byte) error { other = string(b); return nil })
	path := filepath.Join(t.TempDir(), "token")
	for content, want := range map[string]string{
		text: "", "\ufeff " + text + " \r\n\r\n": "", "# " + other + "\n\"" + text + "\"": "", "wardenctl swarm join --token " + text + " 192.0.2.1:2377\n": "",
		"": "no join token", text[:len(text)-9]: "malformed", text + "\n" + other: "several", "SWMTKN-1-abc": "Docker Swarm",
	} {
		testca.Replace(t, path, []byte(content))
		got, err := (&tokenFile{path: path}).read(t.Context())
		if (err == nil) != (want == "") || err == nil && got.ID != minted.ID || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), minted.ID)) {
			t.Errorf("read(%q) = %s, %v, want the token, or the error %q", content, got.ID, err, want)
		}
	}
}

func TestEachNewReasonIsLoggedOnce(t *testing.T) {
	var o outcome
	log := new(page)
	for _, hint := range []string{"write a token", "write a token", "use a worker's token"} {
		o.note(warden.Hint(warden.Errorf(warden.CodeInvalid, "", "no"), hint), slog.New(slog.NewTextHandler(log, nil)), "waiting")
	}
	if got := log.text.String(); strings.Count(got, "waiting") != 2 {
		t.Errorf("log = %q, want two lines", got)
	}
}

func TestALeadOutlastsAManagerWithoutALeader(t *testing.T) {
	d, x := newDaemon(t.Context(), newPlace(t).cfg), lead{"m", "192.0.2.1:2377"}
	d.finder.leads.add(x)
	for _, c := range []struct {
		err  error
		left int
	}{{&net.OpError{Op: "remote error", Err: tls.AlertError(80)}, 1}, {os.ErrDeadlineExceeded, 0}} {
		if d.finder.followLead(t.Context(), x, nil, c.err); len(d.finder.leads.entries(nil)) != c.left {
			t.Errorf("after %#v, the leads are %v, want %d", c.err, d.finder.leads.entries(nil), c.left)
		}
	}
}
