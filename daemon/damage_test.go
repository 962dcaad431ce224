package daemon

import (
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/store"
)

// fate is what a start does after a file or folder was harmed.
type fate string

const (
	survives fate = "loses nothing"
	stops    fate = "stops with [corrupt]"
	forgets  fate = "starts as a node of no cluster"
)

// fates says what happens if a file or folder is missing, and if it is empty or cut short.
type fates struct{ missing, damaged fate }

// The state directories of a manager and of a worker, without the parts of the executor and of the
// network: test/e2e harms those. OLD and NEW are the two snapshots.
var (
	managerFates = map[string]fates{
		"lock":                     {survives, survives},
		"joined":                   {survives, survives},
		"identity":                 {stops, stops},
		"identity/node.key":        {stops, stops},
		"identity/node.crt":        {survives, survives},
		"identity/managers.json":   {survives, stops},
		"identity/address.json":    {survives, survives},
		"identity/offline.json":    {survives, survives},
		"identity/handovers":       {survives, survives},
		"raft":                     {stops, stops},
		"raft/audit":               {survives, survives},
		"raft/audit/SEGMENT":       {survives, survives},
		"raft/log.db":              {stops, stops},
		"raft/log.journal":         {stops, stops},
		"raft/snapshots":           {stops, stops},
		"raft/snapshots/NEW":       {stops, stops},
		"raft/snapshots/NEW/meta":  {stops, stops},
		"raft/snapshots/NEW/state": {stops, stops},
		"raft/snapshots/OLD":       {survives, survives},
		"raft/snapshots/OLD/meta":  {survives, survives},
		"raft/snapshots/OLD/state": {survives, survives},
	}
	workerFates = map[string]fates{
		"lock":   {survives, survives},
		"joined": {survives, survives},
		// Without tasks, nothing else is left of the node.
		"identity":               {forgets, forgets},
		"identity/node.key":      {stops, stops},
		"identity/node.crt":      {survives, survives},
		"identity/managers.json": {stops, stops},
		"identity/address.json":  {survives, survives},
		"identity/offline.json":  {survives, survives},

		"identity/reconnect.json": {survives, survives},
	}
)

// TestEveryFileHarmed walks the state directories of a manager and of a worker, and starts the
// daemon with each file and folder missing, empty and cut short.
func TestEveryFileHarmed(t *testing.T) {
	t.Parallel()
	m, w := founded(t), newPlace(t)
	must[*api.ChangeReply](t)(m.ctl.RotateDEK(t.Context(), &api.RotateDEKRequest{}))
	await(t, "the manager has handed its key over", m.renewed)
	limit := int64(time.Hour)
	must[*api.ChangeReply](t)(m.ctl.UpdateZone(t.Context(), &api.UpdateZoneRequest{Reference: warden.DefaultZone, OfflineLimitNs: &limit}))
	w.start()
	worker := w.join(m, api.Role_ROLE_WORKER).NodeId
	await(t, "both nodes have stored the offline limit", func() bool { return exists(m.path(offlineFile)) && exists(w.path(offlineFile)) })
	w.end()
	if err := openPending(w.cfg.StateDir).add(newPlace(t).cfg.Listen, nil); err != nil {
		t.Fatal(err)
	}
	w.harmEverything(workerFates, func() {
		await(t, "the worker has a session", func() bool { return w.info().SessionManager != "" })
		if got := w.info().NodeId; got != worker {
			t.Errorf("the worker is node %q, want %q", got, worker)
		}
	})

	zones := []string{"in-both-snapshots", "in-the-new-snapshot", "in-the-log"}
	for _, name := range zones[:2] {
		m.addZone(name)
		m.end()
		m.compact()
		m.start()
	}
	m.addZone(zones[2])
	m.end()
	m.harmEverything(managerFates, func() { m.wantZones(zones...) })
}

// harmEverything harms each file and folder of a stopped daemon in turn. works checks a daemon that
// has started.
func (p *place) harmEverything(table map[string]fates, works func()) {
	t := p.t
	backup := p.backUp()
	var names []string
	if snapshots, _ := os.ReadDir(p.path("raft/snapshots")); len(snapshots) == 2 {
		names = []string{snapshots[0].Name(), "OLD", snapshots[1].Name(), "NEW"}
		if termOf(names[0]) > termOf(names[2]) {
			names[0], names[2] = names[2], names[0]
		}
	}
	unseen := maps.Clone(table)
	for name, content := range contents(t, backup) {
		row := strings.NewReplacer(names...).Replace(name)
		if strings.HasSuffix(name, ".seg") {
			row = "raft/audit/SEGMENT"
		}
		want, listed := table[row]
		if delete(unseen, row); !listed {
			t.Errorf("the table does not say what the loss of %s costs", name)
			continue
		}
		path := p.path(name)
		harms := map[string]func() error{"missing": func() error { return os.RemoveAll(path) }}
		if content == aFolder {
			harms["empty"] = func() error { os.RemoveAll(path); return os.Mkdir(path, 0o700) }
		} else if content != "" {
			harms["empty"] = func() error { return os.Truncate(path, 0) }
			harms["cut short"] = func() error { return os.Truncate(path, int64(min(len(content)/2, 8192))) }
		}
		for harm, do := range harms {
			p.restore(backup, ".")
			if err := do(); err != nil {
				t.Fatal(err)
			}
			fate := want.damaged
			if harm == "missing" {
				fate = want.missing
			}
			if got := p.fate(name, works); got != fate {
				t.Errorf("with %s %s, the daemon %s; want: it %s", row, harm, got, fate)
			}
		}
	}
	if len(unseen) > 0 {
		t.Errorf("the state directory does not have %q", slices.Sorted(maps.Keys(unseen)))
	}
}

// termOf returns the term in the name of a snapshot, padded so that terms compare as strings.
func termOf(name string) string {
	term, _, _ := strings.Cut(name, "-")
	return strings.Repeat("0", 20-len(term)) + term
}

// fate starts the daemon after the file or folder with this name was harmed.
func (p *place) fate(name string, works func()) fate {
	t := p.t
	before := contents(t, p.cfg.StateDir)
	err := p.run()
	if err == nil {
		defer p.end()
		if p.info().State == StateUninitialized {
			return forgets
		}
		works()
		return survives
	}
	named := p.path(name)
	if strings.HasPrefix(name, "raft/snapshots/") {
		named = p.path("raft/snapshots")
	}
	if code(err) != warden.CodeCorrupt || !strings.Contains(err.Error(), named) || warden.HintOf(err) == "" {
		t.Errorf("starting with %s harmed = %v [%s], hint %q; want [corrupt], the file and a hint", name, err, code(err), warden.HintOf(err))
	}
	if _, err := Recover(t.Context(), Recovery{StateDir: p.cfg.StateDir, DryRun: true, Logger: p.cfg.Logger}); strings.HasPrefix(name, raftDir) && code(err) != warden.CodeCorrupt {
		t.Errorf("recovering with %s harmed = %v, want [corrupt]", name, err)
	}
	after := contents(t, p.cfg.StateDir)
	// The daemon makes the folder before it finds that the folder was needed.
	delete(before, "raft/snapshots")
	delete(after, "raft/snapshots")
	if !maps.Equal(before, after) {
		t.Errorf("the refusal of %s has changed the state directory", name)
	}
	return stops
}

// TestAdviceToTheOnlyManager follows both parts of the hint. The data key changes after the backup,
// so the folder raft alone would not open.
func TestAdviceToTheOnlyManager(t *testing.T) {
	t.Parallel()
	m := founded(t)
	m.addZone("saved")
	m.end()
	backup := m.backUp()
	m.start()
	m.wantZones("saved")
	must[*api.ChangeReply](t)(m.ctl.RotateDEK(t.Context(), &api.RotateDEKRequest{}))
	m.awaitLock("", 2)

	hint := m.lose(logFile)
	for _, folder := range named(t, hint, `only manager, move the two folders (\S+) and (\S+) away .* or replace both with`) {
		m.restore(backup, strings.TrimPrefix(folder, m.cfg.StateDir))
	}
	m.start()
	m.wantZones("saved")

	m.reset(m.lose(logFile))
	must[*api.InitReply](t)(m.local.Init(t.Context(), &api.InitRequest{Advertise: m.cfg.Listen}))
}

// TestAdviceToOtherNodes follows the hints for a worker and for one of several managers.
func TestAdviceToOtherNodes(t *testing.T) {
	t.Parallel()
	first, second, w := founded(t), newPlace(t), newPlace(t)
	first.addZone("kept")
	w.start()
	w.join(first, api.Role_ROLE_WORKER)
	named(t, w.lose(managersFile), `(copy the file from another node)`)
	w.restore(first.cfg.StateDir, managersFile)
	w.start()
	await(t, "the worker has a session", func() bool { return w.info().SessionManager != "" })

	hint := w.lose(keyFile)
	id := named(t, hint, "`wardenctl node rm --force (\\w+)` on a manager")[0]
	must[*api.RemoveNodeReply](t)(first.ctl.RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: id, Force: true}))
	w.reset(hint)
	w.join(first, api.Role_ROLE_WORKER)

	second.start()
	id = second.join(first, api.Role_ROLE_MANAGER).NodeId
	await(t, "the second manager has a vote and the list of managers", func() bool {
		_, state := first.node(id)
		list, _ := readManagers(second.cfg.StateDir)
		return state.Raft == "voter" && len(list.Managers) == 2
	})
	hint = second.lose(raftDir)
	named(t, hint, "do not restore a backup: remove the node for good with `wardenctl node rm --force ("+id+")` on another manager.* `warden recover`")
	first.end() // One of two managers has no majority.
	must[Recovered](t)(Recover(t.Context(), Recovery{StateDir: first.cfg.StateDir, Logger: first.cfg.Logger}))
	first.start()
	first.wantZones("kept")
	second.reset(hint)
	second.join(first, api.Role_ROLE_MANAGER)
	second.wantZones("kept")
}

// A locked manager reports the loss of its log without waiting for the unlock key.
func TestLockedManagerWithoutALog(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	p.start()
	_, to := p.newKey()
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Autolock: true, Advertise: p.cfg.Listen, UnlockRecipient: to}))
	p.lose(logFile)
}

// TestStaleMarkExcusesNothing: an init that crashed after its key file leaves the file unfinished.
// That file must not allow a wipe when the key file gets lost later.
func TestStaleMarkExcusesNothing(t *testing.T) {
	t.Parallel()
	p := founded(t)
	p.end()
	if err := os.WriteFile(p.path(unfinishedFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p.start()
	p.lose(keyFile)
}

// A promotion crashes after writing the key file. The daemon starts whether or not the state of its
// earlier time as a manager is still there. A later loss of the state counts as damage.
func TestNewManagerAfterACrash(t *testing.T) {
	t.Parallel()
	for _, earlier := range []bool{true, false} {
		p := founded(t)
		p.end()
		id := p.identity()
		id.Keyring = must[*autolock.Keyring](t)(autolock.NewKeyring())
		if err := errors.Join(markNewManager(p.cfg.StateDir), writeIdentity(p.cfg.StateDir, id, nil)); err != nil {
			t.Fatal(err)
		}
		if !earlier {
			os.RemoveAll(p.path(raftDir))
		}
		p.start()
		p.lose(logFile)
	}
}

// TestDamagedOldSnapshotStopsNoRotation: the rotation of the data key removes the snapshot.
func TestDamagedOldSnapshotStopsNoRotation(t *testing.T) {
	t.Parallel()
	p := founded(t)
	p.end()
	p.compact()
	old := p.path("raft/snapshots/1-1-1")
	if err := os.Mkdir(old, 0o700); err != nil {
		t.Fatal(err)
	}
	p.start()
	p.wantZones()
	must[*api.ChangeReply](t)(p.ctl.RotateDEK(t.Context(), &api.RotateDEKRequest{}))
	p.awaitLock("", 2)
	if exists(old) {
		t.Errorf("%s is still there", old)
	}
}

// founded returns the running first manager of a new cluster.
func founded(t *testing.T) *place {
	p := newPlace(t)
	p.start()
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Advertise: p.cfg.Listen}))
	return p
}

// end stops the daemon, which must not have failed.
func (p *place) end() {
	p.t.Helper()
	if err := p.stop(); err != nil {
		p.t.Fatal(err)
	}
}

// lose stops the daemon and deletes a file or folder. It returns the hint of the refused start.
func (p *place) lose(name string) (hint string) {
	p.t.Helper()
	p.end()
	if err := os.RemoveAll(p.path(name)); err != nil {
		p.t.Fatal(err)
	}
	err := p.run()
	if code(err) != warden.CodeCorrupt {
		p.t.Fatalf("starting without %s = %v, want [corrupt]", name, err)
	}
	return warden.HintOf(err)
}

// reset follows the part of a hint that makes the host a node of no cluster.
func (p *place) reset(hint string) {
	p.t.Helper()
	paths := named(p.t, hint, `delete the folder (\S+), create the empty file (\S+) and start the daemon`)
	if err := errors.Join(os.RemoveAll(paths[0]), os.WriteFile(paths[1], nil, 0o644)); err != nil {
		p.t.Fatal(err)
	}
	p.start()
}

// named returns what the groups of the pattern match in a hint.
func named(t testing.TB, hint, pattern string) []string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(hint)
	if match == nil {
		t.Fatalf("the hint %q does not match %q", hint, pattern)
	}
	return match[1:]
}

func (p *place) addZone(name string) {
	p.t.Helper()
	p.wantZones()
	must[*api.ChangeReply](p.t)(p.ctl.CreateZone(p.t.Context(), &api.CreateZoneRequest{Name: name}))
}

// wantZones waits until the manager serves, and then wants it to have these zones.
func (p *place) wantZones(names ...string) {
	p.t.Helper()
	var zones *api.ListReply
	await(p.t, "the manager serves", func() bool {
		var err error
		zones, err = p.ctl.List(p.t.Context(), &api.ListRequest{Kind: api.Kind_KIND_ZONE})
		return err == nil && p.info().Message == ""
	})
	for _, name := range names {
		if !slices.ContainsFunc(zones.Objects, func(o *api.Object) bool { return o.GetZone().GetName() == name }) {
			p.t.Errorf("the manager has lost zone %s", name)
		}
	}
}

// identity returns what the key file holds. The file is not locked.
func (p *place) identity() autolock.Identity {
	file := must[*autolock.KeyFile](p.t)(autolock.ReadKeyFile(p.path(keyFile)))
	return must[autolock.Identity](p.t)(file.Identity())
}

// compact takes a snapshot of a stopped manager's state, and keeps one entry of the log. A daemon
// would do so only after 10,000 changes.
func (p *place) compact() {
	p.t.Helper()
	id := p.identity()
	_, transport := raft.NewInmemTransport(raft.ServerAddress(id.NodeID))
	s := must[*store.Store](p.t)(store.Open(store.Config{ClusterID: id.ClusterID, NodeID: id.NodeID, Dir: p.path(raftDir), Sealer: id.Keyring,
		Transport: transport, Logger: slog.New(slog.DiscardHandler), TrailingLogs: 1}))
	if err := errors.Join(s.WaitLeader(p.t.Context()), s.Snapshot(), s.Close(p.t.Context())); err != nil {
		p.t.Fatal(err)
	}
}

// backUp copies the state directory of a stopped daemon, and returns the copy.
func (p *place) backUp() string {
	p.t.Helper()
	backup := filepath.Join(p.t.TempDir(), "backup")
	replace(p.t, backup, p.cfg.StateDir)
	return backup
}

// restore replaces a file or folder of the state directory with that of a backup.
func (p *place) restore(backup, name string) {
	p.t.Helper()
	replace(p.t, p.path(name), filepath.Join(backup, name))
}

// replace copies a file or folder over path, with all modes and the times of the files. It starts
// no process, because a new process briefly shares the locks and ports of the daemons of parallel
// tests. A daemon that restarts at that moment finds its state directory locked.
func replace(t testing.TB, path, with string) {
	t.Helper()
	if err := os.RemoveAll(path); err != nil {
		t.Fatal(err)
	}
	err := filepath.Walk(with, func(from string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		to := path + strings.TrimPrefix(from, with)
		if info.IsDir() {
			return errors.Join(os.Mkdir(to, 0o700), os.Chmod(to, info.Mode()))
		}
		content, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		return errors.Join(os.WriteFile(to, content, 0o600), os.Chmod(to, info.Mode()), os.Chtimes(to, time.Time{}, info.ModTime()))
	})
	if err != nil {
		t.Fatalf("copying %s to %s: %v", with, path, err)
	}
}

// aFolder stands for the content of a folder in the result of contents.
const aFolder = "\x00folder"

// contents returns the content of each file and folder below dir, by its name.
func contents(t testing.TB, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		content := []byte(aFolder)
		if !entry.IsDir() {
			content, err = os.ReadFile(filepath.Join(dir, name))
		}
		all[name] = string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}
