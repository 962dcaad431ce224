package reads

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/executor"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// folder is a task whose versions are plain directories. Package executor/conformance has a case
// with real tasks.
type folder struct {
	*Task
	t       *testing.T
	current executor.IdentityVersion
	notes   string
	agains  int
}

func (f *folder) VisitIdentity(_ context.Context, visit func(executor.IdentityVersion, string) error) error {
	return visit(f.current, f.notes)
}

func start(t *testing.T) *folder {
	f := &folder{Task: new(Watcher).Add(false), t: t, notes: t.TempDir()}
	t.Cleanup(func() { f.Close() })
	f.publish("s0", "a")
	return f
}

func (f *folder) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// publish writes a version whose bundle has a CA for each letter of cas.
func (f *folder) publish(svidText, cas string) *Version {
	v := executor.IdentityVersion{Dir: f.t.TempDir(), SVID: []byte(svidText)}
	for _, ca := range cas {
		v.Bundle = fmt.Appendf(v.Bundle, "%c-----END CERTIFICATE-----\n", ca)
	}
	for name := range files {
		f.must(os.WriteFile(filepath.Join(v.Dir, name), []byte("x"), 0o600))
	}
	f.current = v
	f.Watch(v)
	return f.Published()
}

// reads reads files of the current version, and waits until the watcher has taken the events.
func (f *folder) reads(names ...string) {
	for _, name := range names {
		before := f.watches()
		_, err := os.ReadFile(filepath.Join(f.current.Dir, name))
		f.must(err)
		testcluster.Until(f.t, "the event", func() bool { return f.watches() < before })
	}
}

func (f *folder) watches() int {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	return len(f.w.watches)
}

func (f *folder) look() (r Report) {
	_, _ = f.Look(f.t.Context(), f, func(told Report) { r = told }, func() { f.agains++ })
	return r
}

// finds compares want with the report as it will be after a time. want lists the report's SVID and
// the words "bundle" and "unwatched", as far as they apply.
func (f *folder) finds(after time.Duration, want string) {
	f.t.Helper()
	f.look()
	f.review(time.Now().Add(after))
	r := f.look()
	got := string(r.SVID)
	if r.Bundle {
		got += " bundle"
	}
	if r.Unwatched != "" {
		got += " unwatched"
	}
	if got = strings.TrimSpace(got); got != want {
		f.t.Fatalf("the report after %s is %q, want %q", after, got, want)
	}
}

func (f *folder) restart() {
	f.look()
	f.Close()
	f.Task = new(Watcher).Add(true)
	f.look()
}

// TestEachFormatCounts wants a read of any file with the certificate to count as a read of the
// SVID.
func TestEachFormatCounts(t *testing.T) {
	for _, name := range []string{"svid.pem", "combined.pem", "keystore.p12", "pgjdbc.p12", "company.pem", "company-combined.pem", "company.p12"} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			f.Prompted(f.publish("s1", "a"))
			f.reads(name)
			f.Prompted(f.publish("s2", "a"))
			f.finds(time.Hour, "s1")
		})
	}
}

func TestAProgramThatReadsOnlyCompanyFiles(t *testing.T) {
	f := start(t)
	f.reads("company.pem")
	f.Signalled(f.publish("s1", "b"))
	f.reads("company.pem")
	f.finds(time.Hour, "") // It needs neither svid.pem nor the new bundle.
	if f.isRepeated() {
		t.Error("the signal is repeated although the program has reloaded")
	}
	f.Signalled(f.publish("s2", "c"))
	if !f.isRepeated() {
		t.Error("a missed signal is not repeated")
	}
	f.finds(time.Hour, "s1")
	f.restart()
	if r := f.look(); string(r.SVID) != "s1" || !r.OnlyCompany {
		t.Errorf("after a restart, the report is %+v, want only the company certificate of s1", r)
	}

	f.reads("company.pem", "svid.pem", "company.p12")
	f.Signalled(f.publish("s3", "c"))
	f.finds(time.Hour, "s2")
	if f.look().OnlyCompany {
		t.Error("the report hides a read of the SVID itself")
	}
}

func TestFindings(t *testing.T) {
	f := start(t)
	f.Prompted(f.publish("s1", "ab"))
	f.finds(time.Hour, "") // The task has read nothing.
	f.reads("keystore.p12", "truststore.p12")
	f.finds(time.Hour, "")

	f.Left(f.publish("s2", "b"), time.Hour)
	f.finds(30*time.Second, "")
	f.finds(time.Hour, "s1") // The bundle that it has read has the remaining CA.

	f.Left(f.publish("s3", "bc"), time.Hour)
	f.finds(30*time.Second, "s1 bundle")
	f.reads("combined.pem")
	f.finds(time.Hour, "bundle")
	f.reads("bundle.pem")
	f.finds(time.Hour, "")

	f.publish("s4", "bc")
	f.finds(time.Hour, "") // The program has yet to get its signal.
	for range 10 {
		f.publish("s5", "bc")
	}
	if got := f.watches(); got != 2*len(files) {
		t.Errorf("the task has %d watches, want those of two versions", got)
	}
}

func TestAGapMakesNoFindingAndEndsNone(t *testing.T) {
	for name, gap := range map[string]func(*folder){
		"restart": (*folder).restart,
		"overflow": func(f *folder) {
			f.w.mu.Lock()
			f.w.take(-1, unix.IN_Q_OVERFLOW)
			f.w.mu.Unlock()
			f.look()
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t)
			f.reads("svid.pem")
			if gap(f); f.agains != 0 || f.Unsure() {
				t.Fatal("a task that has read its newest files is offered them again")
			}
			f.Left(f.publish("s1", "a"), time.Hour)
			if gap(f); f.agains != 1 || !f.Unsure() {
				t.Fatal("a task that may have read its files unseen is not offered them again")
			}
			f.Prompted(f.Published())
			f.finds(time.Hour, "")
			f.Prompted(f.publish("s1", "a"))
			f.finds(time.Hour, "s0")
			gap(f)
			f.finds(0, "s0")
			f.Prompted(f.publish("s1", "a"))
			f.finds(0, "s0")
			f.reads("svid.pem")
			gap(f)
			f.finds(time.Hour, "")
		})
	}
}

// A daemon can crash right after it has reported a finding.
func TestAFindingIsSavedBeforeItIsReported(t *testing.T) {
	f := start(t)
	f.reads("svid.pem")
	f.Prompted(f.publish("s1", "a"))
	f.look()
	f.review(time.Now().Add(time.Hour))
	next := &folder{Task: new(Watcher).Add(true), t: t, current: f.current, notes: f.notes}
	defer next.Close()
	var afterCrash Report
	_, err := f.Look(t.Context(), f, func(Report) { afterCrash = next.look() }, func() {})
	f.must(err)
	if got := string(afterCrash.SVID); got != "s0" {
		t.Errorf("the next daemon reports the SVID %q, want s0", got)
	}
}

// The first read of a task can fall into a gap. Older daemons have seen no read either.
func TestAnUnseenFirstRead(t *testing.T) {
	f := start(t)
	if f.restart(); f.agains != 0 {
		t.Error("a task without a known read is offered its files again")
	}
	f.Left(f.publish("s1", "a"), time.Hour)
	f.finds(time.Hour, "")
	f.Prompted(f.publish("s2", "a"))
	f.finds(time.Hour, "unwatched")
	f.restart()
	f.finds(0, "unwatched")
	f.reads("bundle.pem")
	f.Prompted(f.publish("s3", "a"))
	f.finds(time.Hour, "")
}

func TestANodeThatCannotWatchSaysSoAndRecovers(t *testing.T) {
	if !testcluster.InUserNamespace(t, 1) {
		return
	}
	f := start(t)
	limit := func(what string, n int) { // of this user namespace
		f.must(os.WriteFile("/proc/sys/user/max_inotify_"+what, fmt.Append(nil, n), 0))
	}
	f.reads("svid.pem")
	for _, what := range []string{"watches", "instances"} {
		limit(what, 0)
		if what == "instances" {
			f.restart()
		}
		f.Prompted(f.publish("s1", "a"))
		f.finds(time.Hour, "unwatched")
		limit(what, 100)
		if f.look(); !f.Unsure() {
			t.Fatalf("with enough %s, the files are not offered again", what)
		}
	}
	f.finds(time.Hour, "")
	f.Prompted(f.publish("s1", "a"))
	f.finds(time.Hour, "s0")
}
