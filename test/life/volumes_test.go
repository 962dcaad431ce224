package life

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"filippo.io/age"

	"warden/test/agetest"
)

const (
	dbVolume    = "db-data"
	archiveFile = "db-data.tar.age"
)

// archive is the last backup of the database's volume.
type archive struct {
	key   *age.X25519Identity
	rows  []int // those that the database had acknowledged when the backup began
	isNew bool  // no verdict has seen the backup yet
}

// copyVolume starts a command that stops the database and copies its volume, so that the next
// events of the episode can hit the copy. When the events are over, the operator calls finish until
// it succeeds. finish learns whether the first command has failed.
func (s *story) copyVolume(args []string, finish func(hasFailed bool) error) {
	s.excuses.updated[db], s.excuses.stopped[db] = true, true
	s.excuses.copies++
	var first error
	ended := make(chan struct{})
	go func() { // ends with the command, or with the client's machine
		defer close(ended)
		var out string
		out, first = s.as(deployer, args...)
		s.note("operator: volume %s says: %s", args[1], out)
	}()
	s.awaited = append(s.awaited, func() error {
		select {
		case <-ended:
		default:
			return fmt.Errorf("volume %s has not ended", args[1])
		}
		if first != nil && !s.explainsFailedCopy() {
			s.t.Fatalf("verdict: %s\nno event has touched a manager or the zone, but a command failed: %v", nothingBreaks, first)
		}
		return finish(first != nil)
	})
}

func backUpDatabase(s *story, _ *rand.Rand) (end func()) {
	if s.archive.isNew {
		return nil
	}
	s.note("event: the volume of the database is backed up")
	key, err := agetest.ClassicKey()
	s.must("", err)
	s.archive = archive{key: key, rows: s.seen.acknowledged(), isNew: true}
	args := []string{"volume", "backup", "--recipient", key.Recipient().String(), dbVolume, s.path(archiveFile)}
	s.copyVolume(args, func(hasFailed bool) (err error) {
		if hasFailed {
			_, err = s.as(deployer, args...)
		}
		return err
	})
	return nil
}

// restoreDatabase goes back to the last archive, with its rows and its passwords.
func restoreDatabase(s *story, _ *rand.Rand) (end func()) {
	if s.archive.key == nil {
		return nil
	}
	x := &s.excuses
	x.updated[db], x.stopped[db], x.updated[web], x.rows = true, true, true, true
	s.note("operator: volume restore says: %s", s.must(s.as(deployer, "volume", "restore", "--node", s.seen.dbHost().Name,
		"--identity", s.file(s.archive.key.String()), dbVolume, s.path(archiveFile))))
	s.awaitWeb()
	return nil
}

// moveDatabase moves the volume to another host. The cluster has not settled before the database
// runs there, unless that host is removed.
func moveDatabase(s *story, r *rand.Rand) (end func()) {
	to := pick(r, filter(s.members(shop), func(m *machine) bool { return m != s.seen.dbHost() }))
	s.note("event: the volume of the database moves to %s", to)
	s.excuses.oldData = s.excuses.oldData || to.hasOldData
	s.copyVolume([]string{"volume", "move", "--to", to.Name, dbVolume}, func(bool) error { return s.finishMove(to) })
	return nil
}

// finishMove repeats a move. It does so even after a success, because another move may have
// followed.
func (s *story) finishMove(to *machine) error {
	if to.isRemoved {
		return nil
	}
	if out, err := s.as(deployer, "volume", "move", "--to", to.Name, dbVolume); err != nil {
		if to.hasOldData && strings.Contains(out, "run `wardenctl volume confirm` and then `wardenctl volume rm`") {
			s.removeOldData(to)
		}
		return err
	}
	if at := s.seen.dbHost(); at != to {
		return fmt.Errorf("the volume has moved to %s, but the database last ran on %s", to, at)
	}
	return nil
}

// removeOldData follows the hint of a move that has found the data of an earlier database.
func (s *story) removeOldData(m *machine) {
	s.note("operator: removing the old data of %s", m)
	for _, verb := range []string{"confirm", "rm"} {
		s.chores = append(s.chores, func() error {
			_, err := s.as(deployer, "volume", verb, "--node", m.Name, dbVolume)
			return err
		})
	}
	m.hasOldData = false
}

func (s *story) judgeArchive(facts) error {
	isNew := s.archive.isNew
	if s.archive.isNew = false; !isNew || s.excuses.rows {
		return nil
	}
	return s.archiveHas(s.archive.rows[s.lostRows:])
}

// addedRow matches the command that adds a row, as Redis writes it to its files.
var addedRow = regexp.MustCompile(`SADD\r\n\$4\r\nrows\r\n\$\d+\r\n(\d+)\r\n`)

// findRows adds the rows in a file of Redis to has.
func findRows(content []byte, has map[int]bool) {
	for _, found := range addedRow.FindAllSubmatch(content, -1) {
		n, _ := strconv.Atoi(string(found[1]))
		has[n] = true
	}
}

// archiveHas reads the backup without Warden, and returns an error if it lacks one of the rows.
func (s *story) archiveHas(rows []int) error {
	f, err := os.Open(s.path(archiveFile))
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := age.Decrypt(f, s.archive.key)
	if err != nil {
		return err
	}
	has := map[int]bool{}
	for files := tar.NewReader(plain); ; {
		if _, err = files.Next(); err == io.EOF {
			break
		}
		content, readErr := io.ReadAll(files)
		if err = errors.Join(err, readErr); err != nil {
			return fmt.Errorf("reading the backup: %w", err)
		}
		findRows(content, has)
	}
	if missing := filter(rows, func(n int) bool { return !has[n] }); len(missing) > 0 {
		return fmt.Errorf("the backup lacks %d of %d rows, from %d to %d", len(missing), len(rows), slices.Min(missing), slices.Max(missing))
	}
	return nil
}
