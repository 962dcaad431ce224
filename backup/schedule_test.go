package backup_test

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/store"
	"warden/store/storetest"
	"warden/test/backuptest"
)

// scheduled is an hourly schedule that keeps two backups.
type scheduled struct {
	*backuptest.Cluster
	t        *testing.T
	dir      string
	schedule *backup.Schedule
}

func newScheduled(t *testing.T) *scheduled {
	s := &scheduled{Cluster: backuptest.New(t), t: t, dir: filepath.Join(t.TempDir(), "backups")}
	s.restart()
	return s
}

func (s *scheduled) restart() {
	s.schedule = &backup.Schedule{Plan: backup.Plan{Dir: s.dir, Every: time.Hour, Keep: 2}, ClusterID: s.ID, NodeID: s.NodeID, Store: s.Store,
		Note: func(*api.Actor, *api.AuditNote) {}, Logger: slog.New(slog.DiscardHandler)}
}

func (s *scheduled) files() []string {
	return must(filepath.Glob(filepath.Join(s.dir, "warden-"+s.ID[:12]+"-*-"+s.NodeID[:12]+"-*.age")))
}

// at runs a round at a time of day. want has the times of the files; + marks one after a change.
func (s *scheduled) at(clock, want string) {
	s.t.Helper()
	check(s.t, backup.Pass(s.schedule, s.t.Context(), must(time.Parse("2006 1504", "2026 "+clock))))
	var got string
	for _, path := range s.files() {
		_, rest, _ := strings.Cut(filepath.Base(path), "T")
		if got += " " + rest[:4]; strings.HasSuffix(rest, "-change.age") {
			got += "+"
		}
	}
	if got = strings.TrimSpace(got); got != want {
		s.t.Fatalf("at %s the folder has %q, want %q", clock, got, want)
	}
}

func (s *scheduled) addOperator() {
	storetest.Propose(s.t, s.Store, store.Put(&api.Operator{Id: warden.NewID(), Name: fmt.Sprint("o", s.View().Index())}, 0))
}

func TestScheduleAndRetention(t *testing.T) {
	s := newScheduled(t)
	s.at("0100", "0100")
	storetest.Propose(t, s.Store, store.Put(storetest.Zone("harmless"), 0))
	s.restart()
	s.at("0159", "0100")
	s.at("0200", "0100 0200")
	for i, want := range []string{"0200 0201+", "0200 0201+ 0202+", "0200 0202+ 0203+"} {
		s.addOperator()
		s.restart()
		s.at(fmt.Sprint("020", i+1), "0100 "+want)
	}
	s.at("0300", "0200 0202+ 0203+ 0300")
	s.at("0400", "0300 0400")
	open(t, must(os.ReadFile(s.files()[1])), s.Key)
	check(t, os.RemoveAll(s.dir)) // A tool has moved the files away.
	s.at("0401", "")
}

func TestScheduleSurvivesAClockThatWasAhead(t *testing.T) {
	s := newScheduled(t)
	s.at("2200", "2200")
	s.at("2300", "2200 2300")
	s.at("0100", "0100 2200 2300")
	s.restart()
	s.at("0200", "0100 0200 2200 2300")
}

// The files of a clock that was ahead look new when the true time reaches their names.
func TestRetentionKeepsTheBackupThatWasWrittenLast(t *testing.T) {
	s := newScheduled(t)
	s.at("2200", "2200")
	s.at("2150", "2150 2200")
	s.at("2140", "2140 2150 2200")
	s.at("2201", "2140 2150 2200")
	s.restart()
	s.at("2202", "2140 2150 2200")
	s.at("2300", "2200 2300")
}

func TestHeldClusterRemovesNoBackup(t *testing.T) {
	s := newScheduled(t)
	hold := func(held bool) {
		c := api.Clone(s.View().Cluster())
		c.Restore = &api.Restore{Held: held}
		storetest.Propose(t, s.Store, store.Put(c, c.Meta.Version))
	}
	s.at("0100", "0100")
	s.at("0200", "0100 0200")
	hold(true)
	s.restart()
	s.at("0300", "0100 0200 0300")
	hold(false)
	s.at("0400", "0300 0400")
}

func TestRetentionRemovesOnlyOwnFiles(t *testing.T) {
	s := newScheduled(t)
	s.at("0100", "0100")
	const temporary = ".tmp-0123456789abcdef"
	own := filepath.Base(s.files()[0])
	peers := strings.Replace(own, s.NodeID[:12], "anothernode0", 1)
	stays := map[string]bool{
		"notes.txt": true, own + ".keep": true, "." + own: true, peers: true, strings.Replace(own, s.ID[:12], "othercluster", 1): true,
		"." + peers + temporary: true, "." + own + temporary: false,
	}
	for name := range stays {
		check(t, os.WriteFile(filepath.Join(s.dir, name), nil, 0o600))
	}
	s.at("0200", "0100 0200")
	s.at("0300", "0200 0300")
	for name, want := range stays {
		if _, err := os.Stat(filepath.Join(s.dir, name)); (err == nil) != want {
			t.Errorf("Stat(%s) = %v, want that the file stays: %t", name, err, want)
		}
	}
}

func TestATheftThatIsNoticedLateCausesABackup(t *testing.T) {
	s, token := newScheduled(t), storetest.Token(api.Role_ROLE_WORKER)
	n := storetest.Node("w1", token)
	storetest.Propose(t, s.Store, store.Put(token, 0))
	storetest.Propose(t, s.Store, storetest.Join(n)...)
	storetest.Propose(t, s.Store, store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role}, 0), store.Delete(s.View().Node(n.Id)))
	s.at("0100", "0100")
	marked := api.Clone(s.View().Tombstone(n.Id))
	marked.Compromised = true
	storetest.Propose(t, s.Store, store.Put(marked, marked.Meta.Version))
	s.restart()
	s.at("0101", "0100 0101+")
}

// wantBackupAfter fails unless a change makes the schedule write a backup before the next period.
func (s *scheduled) wantBackupAfter(t *testing.T, change func()) {
	t.Helper()
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	check(t, backup.Pass(s.schedule, t.Context(), now))
	check(t, os.RemoveAll(s.dir))
	change()
	check(t, backup.Pass(s.schedule, t.Context(), now))
	if files := s.files(); len(files) != 1 || !strings.HasSuffix(files[0], "-change.age") {
		t.Errorf("after the change, the folder has %q, want one backup", files)
	}
}

func TestEverySettingOfAZoneCausesABackup(t *testing.T) {
	s := newScheduled(t)
	s.WalkZoneSettings(t, s.wantBackupAfter)
}

func TestIssuersAndDefaultQuotasCauseABackup(t *testing.T) {
	s := newScheduled(t)
	for _, change := range []func(*api.Cluster){
		func(c *api.Cluster) { c.OidcIssuers = []*api.OIDCIssuer{{Name: "corp", Url: "https://id.example"}} },
		func(c *api.Cluster) { c.OidcIssuers = nil },
		func(c *api.Cluster) { c.DefaultQuotas = map[string]int64{"tasks": 7} },
	} {
		c := api.Clone(s.View().Cluster())
		change(c)
		s.wantBackupAfter(t, func() { storetest.Propose(t, s.Store, store.Put(c, c.Meta.Version)) })
	}
}

// A restore of an older backup would bring back a CA that the company has revoked.
func TestAChangeOfTheCompanyCAsCausesABackup(t *testing.T) {
	s := newScheduled(t)
	issuer := storetest.CompanyIssuer("0A", time.Now().UnixNano())
	stopped := &api.CompanyIssuer{Serial: issuer.Serial, NotAfterNs: issuer.NotAfterNs}
	for _, issuers := range [][]*api.CompanyIssuer{{issuer}, {stopped}, nil} {
		c := api.Clone(s.View().Cluster())
		c.CompanyCa = &api.CompanyCA{Issuers: issuers}
		s.wantBackupAfter(t, func() { storetest.Propose(t, s.Store, store.Put(c, c.Meta.Version)) })
	}
}
