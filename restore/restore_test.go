package restore_test

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/autolock"
	"warden/backup"
	"warden/backup/backupkey"
	"warden/ca"
	"warden/clusterkeys"
	"warden/identity"
	"warden/restore"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
	"warden/test/backuptest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// cluster is a real store, which the tests back up, change and export.
type cluster struct {
	*backuptest.Cluster
	t *testing.T
}

func newCluster(t *testing.T) cluster { return cluster{backuptest.New(t), t} }

func (c cluster) do(ops ...*api.Operation) {
	c.t.Helper()
	storetest.Propose(c.t, c.Store, ops...)
}

func (c cluster) join(name string, role api.Role) *api.Node {
	token := storetest.Token(role)
	n := storetest.Node(name, token)
	c.do(store.Put(token, 0))
	c.do(storetest.Join(n)...)
	return n
}

func (c cluster) secret(name string) *api.Secret {
	s, version := storetest.Sealed(c.t, c.View().Cluster(), name, "value")
	c.do(store.Put(s, 0), store.Put(version, 0))
	return s
}

// stored returns the stored version of a record.
func stored[T store.Record](c cluster, r T) T {
	kind, _ := store.Unwrap(store.Wrap(r))
	_, found := store.Unwrap(c.View().Object(kind, r.GetId()))
	return found.(T)
}

func edit[T store.Record](c cluster, r T, change func(T), more ...*api.Operation) {
	c.t.Helper()
	next := api.Clone(stored(c, r))
	change(next)
	c.do(append(more, store.Put(next, next.GetMeta().GetVersion()))...)
}

func (c cluster) renew(n *api.Node) []byte {
	key := storetest.Hash()
	edit(c, n, func(n *api.Node) { n.NextKeyHash = key })
	edit(c, n, func(n *api.Node) { n.KeyHash, n.NextKeyHash = key, nil })
	return key
}

func (c cluster) evict(n *api.Node) {
	c.do(store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, Compromised: true}, 0), store.Delete(stored(c, n)))
}

func (c cluster) backUp() *backup.File {
	var file bytes.Buffer
	must(backup.Write(c.t.Context(), &file, c.Source()))
	return must(backup.Open(bytes.NewReader(file.Bytes()), c.Key))
}

// export returns an export that begins with the record from.
func (c cluster) export(from uint64) string {
	size := c.Audit().Size()
	e := audit.NewExport(must(clusterkeys.AuditSigner(c.View().Cluster())), must(c.Audit().TreeAt(from-1)))
	text := e.AppendCheckpoint(nil, size, time.Now())
	must(0, c.Audit().Scan(c.t.Context(), auditlog.Range{From: from, To: size}, func(_ uint64, line []byte) error {
		text = e.AppendRecord(text, line)
		return nil
	}))
	return string(e.AppendCheckpoint(text, size, time.Now()))
}

// input returns the arguments for restoring the file. export may be empty.
func input(f *backup.File, export string) restore.Input {
	in := restore.Input{State: f.State, AuditStart: f.AuditStart, Address: "192.0.2.4:2377", Now: time.Now()}
	if export != "" {
		in.Later = must(restore.ReadLater(strings.NewReader(export), f.State.View(), nil))
	}
	in.Manager = must(restore.Successor(f.State.View(), in.Later, "", in.Address, ""))
	in.Certify = func(authority *ca.Authority, n *api.Node, ttl time.Duration, at time.Time) (err error) {
		n.KeyHash = storetest.Hash()
		n.Leaf, err = authority.IssueFor(must(ca.NewKey()), ca.Request{NodeID: n.Id, Role: ca.RoleManager, Zone: n.Zone, TTL: ttl}, at)
		return err
	}
	return in
}

func prepare(t *testing.T, in restore.Input) (*store.View, restore.Report) {
	t.Helper()
	seed, report, err := restore.Prepare(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	return seed.View(), report
}

func wantAll(t *testing.T, facts map[string]bool) {
	t.Helper()
	for fact, holds := range facts {
		if !holds {
			t.Errorf("after the restore, this does not hold: %s", fact)
		}
	}
}

// wantLines wants exactly one line for each prefix.
func wantLines(t *testing.T, got []string, prefixes ...string) {
	t.Helper()
	slices.Sort(prefixes)
	if got = slices.Sorted(slices.Values(got)); !slices.EqualFunc(got, prefixes, strings.HasPrefix) {
		t.Errorf("the report has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(prefixes, "\n"))
	}
}

func TestNothingOfTheBackupLetsAnybodyIn(t *testing.T) {
	c := newCluster(t)
	worker, other := c.join("w1", api.Role_ROLE_WORKER), c.join("m2", api.Role_ROLE_MANAGER)
	edit(c, worker, func(n *api.Node) { n.ApprovedNs = 1 })
	alice := &api.Operator{Id: warden.NewID(), Name: "alice", Grants: []*api.Grant{{Role: "admin"}}, Subjects: []string{"CN=alice"}}
	edit(c, c.View().Cluster(), func(c *api.Cluster) { c.OidcIssuers = []*api.OIDCIssuer{{Name: "corp", Url: "https://id.example"}} })
	alice.OidcBindings, alice.WideOidcBindings = []string{"corp:groups=ops", "corp:sub=alice"}, []string{"corp:sub=alice"}
	invitation := storetest.Token(0)
	invitation.OperatorId, invitation.UsesMax = alice.Id, 1
	c.do(store.Put(alice, 0), store.Put(invitation, 0))
	must(c.Propose(t.Context(), store.Command(&api.Actor{Kind: "operator", Name: "alice", Id: alice.Id},
		&api.Operation{Of: &api.Operation_AcceptInvitation{AcceptInvitation: &api.AcceptInvitation{TokenId: invitation.Id, KeyHash: storetest.Hash()}}})))

	edit(c, c.View().Cluster(), func(c *api.Cluster) {
		must(0, identity.Create(c, 1, time.Now()))
		must(0, identity.AddTokenKeys(c))
	})

	v, report := prepare(t, input(c.backUp(), ""))
	was, is, self, o := c.View().Cluster(), v.Cluster(), v.Node(c.NodeID), v.Operator(alice.Id)
	wantAll(t, map[string]bool{
		"the cluster is held":                   v.Held(),
		"the worker waits":                      v.Node(worker.Id).Restored && !v.Node(worker.Id).Approved(time.Now()),
		"the other manager is left behind":      v.Tombstone(other.Id).GetLeftBehind(),
		"the manager has a new key":             !self.Restored && !bytes.Equal(self.KeyHash, c.View().Node(c.NodeID).KeyHash),
		"no token is valid":                     len(v.RevocableTokens(time.Now().UnixNano())) == 0,
		"the operator has only grants":          len(o.Keys)+len(o.Subjects)+len(o.OidcBindings) == 0 && len(o.Grants) == 1,
		"no binding is wide":                    len(o.WideOidcBindings) == 0,
		"a narrow binding has a warning":        strings.Contains(strings.Join(report.Warnings, " "), "a new binding ignores"),
		"the old issuing CA is distrusted":      bytes.Equal(is.DistrustedIssuers, is.Restore.IssuerSums[0]),
		"the keyset and the API CA are new":     is.KeysetGeneration > was.KeysetGeneration && !bytes.Equal(is.ApiCaCert, was.ApiCaCert),
		"the audit log has a new epoch":         is.AuditEpoch == 1,
		"no second rotation of the keys is due": is.RotatedIndex >= v.ManagerEvicted() && identity.Due(is.WorkloadCa, v.Tombstones(), time.Now()) == nil,
		"the only workload CA is new":           len(is.WorkloadCa.Bundle()) == 1 && !bytes.Equal(must(identity.Open(is)).Cert.Raw, was.WorkloadCa.Cert),
		"the only key for tokens is new":        len(is.WorkloadCa.TokenKeys()) == 1 && !bytes.Equal(is.WorkloadCa.TokenKey, was.WorkloadCa.TokenKey),
	})
}

// The backup has the token as valid, and the export has no say about tokens.
func TestTheTokenOfAnEvictedHostStaysRevoked(t *testing.T) {
	c := newCluster(t)
	stolen := c.join("w1", api.Role_ROLE_WORKER)
	f := c.backUp()
	c.evict(stolen)
	v, _ := prepare(t, input(f, c.export(1)))
	wantAll(t, map[string]bool{
		"the eviction has revoked the token": c.View().Token(stolen.TokenId).GetRevokedNs() != 0,
		"the node is removed again":          v.Tombstone(stolen.Id).GetCompromised(),
		"the token is revoked again":         v.Token(stolen.TokenId).GetRevokedNs() != 0,
	})
}

func TestTheExportBringsNodesUpToDate(t *testing.T) {
	c, nodes := newCluster(t), map[string]*api.Node{}
	for _, name := range []string{"renewed", "stolen", "moved", "far", "promoted", "former"} {
		nodes[name] = c.join(name, api.Role_ROLE_WORKER)
	}
	nodes["demoted"] = c.join("demoted", api.Role_ROLE_MANAGER)
	service := storetest.Service("web", warden.DefaultZone, storetest.Reference(c.secret("password")))
	task := storetest.Placed(storetest.Task(service, 1), nodes["moved"].Id)
	c.do(store.Put(storetest.Zone("dmz"), 0), store.Put(service, 0), store.Put(task, 0))
	file := c.backUp()

	key, stolenKey := c.renew(nodes["renewed"]), c.renew(nodes["stolen"])
	c.do(store.Put(storetest.Placed(storetest.Task(service, 2), nodes["stolen"].Id), 0), storetest.Report(task, api.TaskState_TASK_SHUTDOWN), store.Put(storetest.Zone("new"), 0))
	c.evict(nodes["stolen"])
	for name, zone := range map[string]string{"moved": "dmz", "far": "new"} {
		edit(c, nodes[name], func(n *api.Node) { n.NextZone = zone })
		edit(c, nodes[name], func(n *api.Node) { n.Zone, n.LeafZone = zone, zone })
	}
	give := func(role api.Role, names ...string) {
		for _, name := range names {
			edit(c, nodes[name], func(n *api.Node) { n.Role, n.DesiredRole = role, role })
		}
	}
	give(api.Role_ROLE_MANAGER, "promoted", "former")
	give(api.Role_ROLE_WORKER, "demoted", "former")
	c.join("late", api.Role_ROLE_WORKER)

	v, report := prepare(t, input(file, c.export(1)))
	node := func(name string) *api.Node { return v.Node(nodes[name].Id) }
	wantAll(t, map[string]bool{
		"the demoted manager is not the successor": report.Self.Id == c.NodeID && node("demoted").GetRole() == api.Role_ROLE_WORKER,
		"the renewed node waits with its new key":  bytes.Equal(node("renewed").KeyHash, key) && node("renewed").Restored,
		"the stolen node's newest key is refused":  v.TombstoneByKey(stolenKey).GetCompromised() && !v.TombstoneByKey(stolenKey).LeftBehind,
		"the moved node has lost its old task":     node("moved").GetZone() == "dmz" && !v.Task(task.Id).Holds(),
		"a node of an unknown zone is left behind": v.Tombstone(nodes["far"].Id).GetLeftBehind(),
		"a later manager is left behind":           v.Tombstone(nodes["promoted"].Id).GetLeftBehind(),
		"a former manager is known as one":         node("former").GetWasManager(),
	})
	wantLines(t, report.Lost, "node far changed its role or zone", "node late joined", "zone new was created")
	wantLines(t, report.Warnings, "node stolen was removed as compromised. Before the resume, rotate the secrets that it had: password")
}

func TestTheExportRepeatsRemovalsAndListsTheRest(t *testing.T) {
	c := newCluster(t)
	gone, used, rotated := c.secret("gone"), c.secret("used"), c.secret("rotated")
	old := storetest.Service("old", warden.DefaultZone, storetest.Reference(gone))
	web, again := storetest.Service("web", warden.DefaultZone, storetest.Reference(used)), storetest.Service("again", warden.DefaultZone)
	bob := &api.Operator{Id: warden.NewID(), Name: "bob", Grants: []*api.Grant{{Role: "admin"}}}
	c.do(store.Put(old, 0), store.Put(web, 0), store.Put(again, 0), store.Put(bob, 0))
	file := c.backUp()

	edit(c, web, func(s *api.Service) { s.Spec.Task.Secrets, s.Spec.Replicas = nil, 5 })
	for _, r := range []store.Record{old, gone, used, again, bob} {
		c.do(store.Delete(stored(c, r)))
	}
	c.do(store.Put(storetest.Service("again", warden.DefaultZone), 0), store.Put(&api.Operator{Id: warden.NewID(), Name: "bob"}, 0))
	edit(c, rotated, func(s *api.Secret) { s.CurrentVersion = 2 }, store.Put(storetest.SecretVersion(rotated, 2), 0))
	edit(c, c.View().Cluster(), func(c *api.Cluster) { c.BackupRecipients = nil })

	v, report := prepare(t, input(file, c.export(1)))
	wantLines(t, report.Warnings, "the backup keys were replaced")
	wantLines(t, report.Repeated, "removed service old", "removed secret gone", "removed operator bob", "removed the backup recipient")
	wantLines(t, report.Lost, "cluster "+c.ID+" was changed: backup_recipients", "operator bob was created", "secret used was removed, but is back",
		"secret rotated was rotated to version 2, and is back at version 1", "service again was removed and created again", "service web was changed: replicas=5, secrets")
	wantAll(t, map[string]bool{
		"the removed objects are gone":     v.Service(old.Id) == nil && v.Secret(gone.Id) == nil && len(v.Operators())+len(v.Cluster().BackupRecipients) == 0,
		"the service of the backup stays":  v.Service(again.Id) != nil,
		"the hold knows the lost rotation": slices.ContainsFunc(v.Cluster().Restore.Outdated, func(o *api.OutdatedFile) bool { return o.Id == rotated.Id }),
	})
}

func TestTheReportNamesLostIssuersAndDefaultQuotas(t *testing.T) {
	c := newCluster(t)
	file := c.backUp()
	edit(c, c.View().Cluster(), func(c *api.Cluster) {
		c.OidcIssuers, c.DefaultQuotas = []*api.OIDCIssuer{{Name: "corp", Url: "https://id.example"}}, map[string]int64{"tasks": 7}
	})
	_, report := prepare(t, input(file, c.export(1)))
	wantLines(t, report.Lost, "cluster "+c.ID+" was changed: default_quotas=tasks=7, oidc_issuers=corp=https://id.example")
}

func TestWhichExportsContinueABackup(t *testing.T) {
	c := newCluster(t)
	older := c.export(1)
	c.secret("before")
	file, end := c.backUp(), c.Audit().Size()
	forked := c.backUp()
	must(store.NewSeed(forked.State, forked.AuditStart, store.System("test", ""), time.Now()))
	c.secret("after")
	c.secret("last")
	whole, rest, gap := c.export(1), c.export(end+1), c.export(end+2)
	edit(c, c.View().Cluster(), func(c *api.Cluster) { must(0, clusterkeys.NextEpoch(c)) })
	newKey := []audit.Key{must(clusterkeys.AuditSigner(c.View().Cluster())).Key()}
	for name, x := range map[string]struct {
		export string
		keys   []audit.Key
		want   string // a part of the error
	}{
		"whole":                 {export: whole},
		"from the backup's end": {export: rest},
		"appended":              {export: whole + rest},
		"saved on Windows":      {export: "\ufeff" + strings.ReplaceAll(whole, "\n", "\r\n")},
		"older":                 {export: older, want: "older than the backup"},
		"with a gap":            {export: gap, want: "begins only with record"},
		"cut":                   {export: whole[:strings.LastIndex(whole, `{"checkpoint"`)], want: "the export is cut"},
		"changed":               {export: strings.Replace(whole, "after", "other", 1), want: "was changed"},
		"empty":                 {want: "empty"},
		"of another cluster":    {export: newCluster(t).export(1), want: "but the backup is of cluster"},
		"of a later key":        {export: c.export(1), want: "not among the trusted keys"},
		"of a replaced key":     {export: whole, keys: newKey, want: "not among the trusted keys"},
	} {
		later, err := restore.ReadLater(strings.NewReader(x.export), file.State.View(), x.keys)
		if x.want == "" && (err != nil || later.Records != 4) || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
			t.Errorf("ReadLater(%s) = %d records, %v; want %q", name, later.Records, err, x.want)
		}
	}
	if _, err := restore.ReadLater(strings.NewReader(whole), forked.State.View(), nil); warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("ReadLater(of another history) = %v, want corrupt", err)
	}
	keyless := storetest.New(t, store.Wrap(storetest.Cluster(c.ID))).View()
	if _, err := restore.ReadLater(strings.NewReader(whole), keyless, nil); warden.CodeOf(err) != warden.CodeCorrupt {
		t.Errorf("ReadLater(for a backup without an audit key) = %v, want corrupt", err)
	}
	in := input(file, "")
	in.Later = must(restore.ReadLater(strings.NewReader(c.export(1)), file.State.View(), newKey))
	if v, _ := prepare(t, in); v.Cluster().AuditEpoch != 2 {
		t.Errorf("the epoch after an export of epoch 1 = %d, want 2", v.Cluster().AuditEpoch)
	}
}

func TestClocks(t *testing.T) {
	c := newCluster(t)
	in := input(c.backUp(), "")
	in.Now = in.Now.Add(-time.Hour)
	if _, _, err := restore.Prepare(t.Context(), in); warden.CodeOf(err) != warden.CodeClock {
		t.Errorf("Prepare(before the backup) = %v, want clock", err)
	}
	in.Now = in.Now.AddDate(30, 0, 0) // All CAs have expired.
	_, report := prepare(t, in)
	wantLines(t, report.Warnings, "the issuing CA of the backup is still in use")
}

func TestRecordsThatABackupLacksCountAsPruned(t *testing.T) {
	c := newCluster(t)
	in := input(c.backUp(), "")
	in.AuditStart = c.View().AuditTree()
	if v, _ := prepare(t, in); v.AuditFirst() != c.Audit().Size()+1 {
		t.Errorf("AuditFirst() = %d, want %d", v.AuditFirst(), c.Audit().Size()+1)
	}
}

// Real daemons wrote this backup. Every later version must restore it.
func TestFormat1IsRestored(t *testing.T) {
	const stored = "../backup/testdata/format1"
	file := must(backup.Open(bytes.NewReader(must(os.ReadFile(stored+".age"))), must(backupkey.Parse(must(os.ReadFile(stored+".key")), nil))...))
	in := input(file, "")
	in.Now, in.Lock.Recipient = time.Unix(0, file.Manifest.TimeNs).AddDate(1, 0, 0), new(must(autolock.NewUnlockKey()).Recipient())
	seed, _, err := restore.Prepare(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("")
	cfg := store.Config{ClusterID: file.Manifest.ClusterId, NodeID: in.Manager.Id, Dir: t.TempDir() + "/raft", Sealer: storetest.NewKeyring(t), Transport: transport}
	must(0, seed.Write(cfg, file.Records))
	s := must(store.Open(cfg))
	defer s.Close(t.Context())
	value := must(clusterkeys.New(clusterkeys.Config{Store: s}).OpenSecret(s.View().SecretByName("db-password").GetId(), 1))
	wantAll(t, map[string]bool{
		"the cluster is held, under today's rules": s.View().Held() && s.View().ApplyVersion() == warden.ApplyVersion,
		"the unlock key is the new one":            s.View().Cluster().UnlockKeyId == in.Lock.Recipient.KeyID(),
		"the secret opens":                         value.Len() == len("s3cret"),
		"the audit log is whole":                   s.Audit().Check(t.Context()) == nil && s.Audit().Health().Missing() == 0,
	})
}

func TestVolumesOfAManagerThatIsLeftBehindAreNamed(t *testing.T) {
	c := newCluster(t)
	other, db := c.join("m2", api.Role_ROLE_MANAGER), storetest.Mount(storetest.Service("db", warden.DefaultZone), "data")
	c.do(store.Put(db, 0), store.Put(storetest.Placed(storetest.Task(db, 1), other.Id), 0))
	_, report := prepare(t, input(c.backUp(), ""))
	wantLines(t, report.Warnings, "m2 is left behind with the data of these volumes: data.")
}

func TestALaterSplitOfTheUnlockKeyIsRepeated(t *testing.T) {
	c := newCluster(t)
	file, to := c.backUp(), must(autolock.NewUnlockKey()).Recipient()
	edit(c, c.View().Cluster(), func(c *api.Cluster) {
		c.Autolock, c.UnlockRecipient, c.UnlockKeyId, c.LockGeneration, c.DekGeneration = true, to[:], to.KeyID(), 2, 2
		c.UnlockShares = &api.KeyShares{KeyId: to.KeyID(), Threshold: 2, Digests: [][]byte{storetest.Hash(), storetest.Hash(), storetest.Hash()}}
	})
	in := input(file, c.export(1))
	if shares, threshold := restore.Split(file.State.View(), in.Later); shares != 3 || threshold != 2 || !restore.NeedsUnlockKey(file.State.View(), in.Later) {
		t.Errorf("Split() = %d, %d; want 3, 2 and an unlock key", shares, threshold)
	}
	in.Lock.Recipient = &to
	_, report := prepare(t, in)
	wantLines(t, append(report.Repeated, report.Lost...), "turned autolock on")
}
