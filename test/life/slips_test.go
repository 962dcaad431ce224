package life

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"warden/test/agetest"
)

// slip returns the begin function of an event that adds an episode with a tired operator's mistake.
// That operator has no terminal, so no question stops the mistake.
func slip(name string, mistake func(*story, *rand.Rand)) func(*story, *rand.Rand) func() {
	return afterwards(name, func(s *story, r *rand.Rand) (end func()) {
		s.safeguards = s.readSafeguards()
		mistake(s, r)
		return nil
	})
}

// readSafeguards returns the settings that no pasted hint may change, as lines.
func (s *story) readSafeguards() []string {
	var lines []string
	for _, args := range [][]string{
		{"node", "ls", "--format", "node {{.Hostname}} is {{.Availability}} in zone {{.Zone}}"},
		{"operator", "ls", "--format", "operator {{.Name}} has {{.Grants}}"},
		{"status", "--format", "autolock is {{.Autolock}}"},
	} {
		// After a sabotage, `status` fails until the nodes have reached the log receiver again.
		s.must("", within(time.Minute, func() error {
			out, err := s.save("settings", args...)
			if err == nil {
				lines = slices.AppendSeq(lines, strings.Lines(out))
			}
			return err
		}))
	}
	for _, zone := range []string{"default", shop, vault} {
		for line := range strings.Lines(s.must(s.save("settings", "zone", "inspect", zone))) {
			if !strings.Contains(line, `"Used"`) { // of a quota
				lines = append(lines, "zone "+zone+" has "+strings.TrimSpace(line))
			}
		}
	}
	return lines
}

func (s *story) judgeSafeguards(facts) error {
	before := s.safeguards
	if s.safeguards = nil; before == nil {
		return nil
	}
	now := s.readSafeguards()
	only := func(these, others []string) []string {
		return filter(these, func(line string) bool { return !slices.Contains(others, line) })
	}
	if was, is := only(before, now), only(now, before); len(was)+len(is) > 0 {
		return fmt.Errorf("the settings %q have become %q", was, is)
	}
	return nil
}

var quotedCommand = regexp.MustCompile("`(wardenctl [^`]+)`")

// firstHint returns the first command that a text offers.
func (s *story) firstHint(text string) string {
	s.t.Helper()
	found := quotedCommand.FindStringSubmatch(text)
	if found == nil {
		s.t.Fatalf("verdict: %s\nthis text offers no command: %s", hintsAreSafe, text)
	}
	return found[1]
}

// typeIn runs a line in a shell of root on a manager, where no role limits the harm.
func (s *story) typeIn(line string) (string, error) {
	out, err := s.managers[0].Shell(s.dir, line)
	s.note("tired operator: %s says: %s", line, out)
	if err != nil {
		err = fmt.Errorf("%s: %s", line, out)
	}
	return out, err
}

// paste runs the first command that a text offers, and sometimes repeats it. The repetition may
// fail.
func (s *story) paste(r *rand.Rand, text string) {
	s.t.Helper()
	s.must(s.typeIn(s.firstHint(text)))
	if r.IntN(2) == 0 {
		_, _ = s.typeIn(s.firstHint(text))
	}
}

// finding waits until `status` on a manager has a line with all the words, and returns that line.
func (s *story) finding(words ...string) (found string) {
	s.t.Helper()
	s.must("", within(settleTime, func() error {
		out, _, _ := s.managers[0].Try("status", "--format", "{{range .Unwell}}{{println .}}{{end}}{{range .Notes}}{{println .}}{{end}}")
		for found = range strings.Lines(out) {
			if !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(found, w) }) {
				return nil
			}
		}
		return fmt.Errorf("status has no line with %q:\n%s", words, out)
	}))
	return found
}

// wrongRestore returns a line that restores the backup of another volume to that of the database.
func (s *story) wrongRestore() string {
	key, err := agetest.ClassicKey()
	s.must("", err)
	s.must(s.typeIn("head -c 4M /dev/urandom >photo && tar -cz photo | wardenctl volume restore --node " + s.seen.dbHost().Name + " photos -"))
	s.must(s.typeIn("wardenctl volume backup --recipient " + key.Recipient().String() + " photos photos.tar.age"))
	s.must(s.typeIn("wardenctl volume rm photos"))
	x := &s.excuses
	x.updated[db], x.stopped[db], x.updated[web] = true, true, true
	return fmt.Sprintf("wardenctl volume restore --node %s --identity %s %s photos.tar.age", s.seen.dbHost(), s.file(key.String()), dbVolume)
}

// takeWrongFile restores the wrong backup, once or twice.
func takeWrongFile(s *story, r *rand.Rand) {
	line, before := s.wrongRestore(), s.seen.acknowledged()
	var out string
	for range 1 + r.IntN(2) {
		if out = s.must(s.typeIn(line)); !regexp.MustCompile(`warning: .*volume photos`).MatchString(out) {
			s.t.Fatalf("verdict: %s\nthe restore has not warned of the wrong archive: %s", rowsStay, out)
		}
	}
	s.undoRestore(r, out, before)
}

// undoRestore pastes the hint of a restore, which must bring back the rows from before. The
// database has acknowledged further rows while it had the wrong data. The node must have kept those
// too, and the operator adds them to the database.
func (s *story) undoRestore(r *rand.Rand, said string, before []int) {
	s.paste(r, said)
	s.awaitWeb()
	s.awaited = append(s.awaited, func() error {
		missing, err := s.missingRows()
		if err != nil || len(missing) == 0 {
			return err
		}
		kept := s.rowsOnDisk(s.seen.dbHost())
		for _, n := range missing {
			if isOld := slices.Contains(before, n); isOld || !kept[n] {
				s.t.Fatalf("verdict: %s\nafter the first hint, row %d is missing; from before the slip: %t; kept: %t", rowsStay, n, isOld, kept[n])
			}
		}
		s.note("operator: adding %d rows from the replaced data", len(missing))
		for _, n := range missing {
			if err := s.query(s.members(shop)[0], "SADD rows "+itoa(n), func(string) error { return nil }); err != nil {
				return err
			}
		}
		return nil
	})
}

// rowsOnDisk returns the rows in all volumes of a host, and in their replaced data.
func (s *story) rowsOnDisk(m *machine) map[int]bool {
	has := map[int]bool{}
	s.must("", filepath.WalkDir(filepath.Join(m.State(), "tasks/.volumes"), func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".aof" {
			return err
		}
		content, err := os.ReadFile(path)
		findRows(content, has)
		return err
	}))
	return has
}

// pressCtrlC interrupts a move and a wrong restore at drawn moments. The operator believes what the
// restore says about the data.
func pressCtrlC(s *story, r *rand.Rand) {
	interrupted := func(line string) string {
		after := pick(r, []time.Duration{100, 200, 400, 800, 1600, 3200}) * time.Millisecond
		out, _ := s.typeIn(fmt.Sprintf("timeout --foreground --signal INT %g %s", after.Seconds(), line))
		return out
	}
	line, before := s.wrongRestore(), s.seen.acknowledged()
	if out := interrupted(line); strings.Contains(out, "Restored volume") {
		s.undoRestore(r, out, before)
	}
	s.settle()
	to := pick(r, filter(s.members(shop), func(m *machine) bool { return m != s.seen.dbHost() }))
	s.excuses.oldData = s.excuses.oldData || to.hasOldData
	interrupted("wardenctl volume move --to " + to.Name + " " + dbVolume)
	s.awaited = append(s.awaited, func() error { return s.finishMove(to) })
}

// omitZone creates a service in the default zone, which has only managers.
func omitZone(s *story, r *rand.Rand) {
	out := s.must(s.typeIn("wardenctl service create --detach --name stray --network bridge host sleep infinity"))
	if !regexp.MustCompile(`warning: .*` + shop).MatchString(out) {
		s.t.Fatalf("verdict: %s\nservice create has not named the zone of the workers: %s", hintsAreSafe, out)
	}
	// The workers are in two zones, so the hint leaves the choice to the operator.
	s.paste(r, strings.ReplaceAll(s.finding("stray", "`wardenctl service update"), "ZONE", shop))
	s.must("", within(settleTime, func() error {
		out, err := s.as(deployer, "service", "ps", "--format", "{{.CurrentState}}", "stray")
		if err == nil && !strings.Contains(out, "Running") {
			err = fmt.Errorf("after the first hint, the tasks of stray are: %s", out)
		}
		return err
	}))
	s.must(s.typeIn("wardenctl service rm stray"))
}

// drainDatabase drains the host of the database without moving its volume.
func drainDatabase(s *story, r *rand.Rand) {
	m, x := s.seen.dbHost(), &s.excuses
	x.lost[m], x.updated[db], x.stopped[db] = true, true, true
	s.must(s.typeIn("wardenctl node update --availability drain " + m.Name))
	var reason string
	s.must("", within(settleTime, func() (err error) {
		reason, err = s.as(deployer, "service", "ps", "--no-trunc", "--format", "{{.Error}}", db.name)
		if err == nil && !quotedCommand.MatchString(reason) {
			err = fmt.Errorf("the waiting task of the database offers no command: %s", reason)
		}
		return err
	}))
	// A move must not replace the data of an earlier database, of which the managers may not know.
	if !slices.ContainsFunc(s.members(shop), func(o *machine) bool { return o != m && o.hasOldData }) {
		s.paste(r, reason)
	} else if out, err := s.typeIn(s.firstHint(reason)); !strings.Contains(out, "other data") {
		s.must(out, err)
	} else {
		x.oldData = true
	}
	s.must(s.typeIn("wardenctl node update --availability active " + m.Name))
}

// forgetUnlock restarts a manager, and reads `status` on another one.
func forgetUnlock(s *story, r *rand.Rand) {
	m := pick(r, s.managers[1:])
	s.reboot(r, m)()
	hint := s.firstHint(s.finding("unreachable", m.Name))
	s.must("", within(time.Minute, func() (err error) {
		for _, key := range s.unlockKeys {
			if _, err = m.Shell(s.dir, hint+" <"+s.file(key)); err == nil {
				break
			}
		}
		return err
	}))
}

// loseDatabase removes the host of the database soon after a backup. The first hint must bring the
// backup's rows back. The later rows are on the removed host, as `node rm` says.
func loseDatabase(s *story, r *rand.Rand) (end func()) {
	backUpDatabase(s, r)
	s.settle()
	m := s.seen.dbHost()
	if s.remove(r, m, gone); !m.isRemoved {
		return nil
	}
	s.excuses.updated[web] = true
	files := strings.NewReplacer("KEYFILE", s.file(s.archive.key.String()), "FILE", archiveFile)
	s.paste(r, files.Replace(s.finding("task db.1 got an empty volume")))
	s.awaitWeb()
	s.awaited = append(s.awaited, func() error {
		missing, err := s.missingRows()
		if err == nil && len(missing) > 0 && slices.Contains(s.archive.rows, missing[0]) {
			err = fmt.Errorf("after the first hint, the database lacks row %d of its backup", missing[0])
		}
		return err
	})
	return nil
}
