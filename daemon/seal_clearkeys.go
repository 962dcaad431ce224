package daemon

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/agent"
	"warden/guard"
	"warden/guard/ledger"
	"warden/internal/durable"
	"warden/internal/textfile"
)

// clearKeysFile has a line for the ID of each zone key that was on this host's disk in clear, and
// for each file that such a key came from. It outlasts a leave without --unguard, because copies of
// the disk still have the keys. It serves only for advice, so nothing authenticates it.
const clearKeysFile = "guard/clear-keys"

func (s stateDir) readClearKeys() []string {
	text, _ := os.ReadFile(s.file(clearKeysFile))
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}

// noteClearKeys adds the IDs of keys, or the path of a file, to clearKeysFile.
func (s stateDir) noteClearKeys(added ...string) error {
	old := s.readClearKeys()
	lines := slices.Clone(old)
	for _, line := range added {
		if !slices.Contains(lines, line) {
			lines = append(lines, line)
		}
	}
	if len(lines) == len(old) {
		return nil
	}
	return durable.WriteFile(s.file(clearKeysFile), []byte(strings.Join(lines, "\n")+"\n"), 0o600)
}

// noteKeyFile records the clear file on this host that the keys came from, if there is one. It
// records the keys too, unless that file is only in memory.
func (s stateDir) noteKeyFile(keys *guard.Keys, file string) error {
	var fs unix.Statfs_t
	isPath := filepath.IsAbs(file) && warden.CheckText("", file, unix.PathMax) == nil
	if !isPath || unix.Statfs(file, &fs) != nil {
		return nil
	}
	if fs.Type == unix.TMPFS_MAGIC || fs.Type == unix.RAMFS_MAGIC {
		return s.noteClearKeys(file)
	}
	return s.noteClearKeys(append(keys.IDs(), file)...)
}

// clearKeys holds what a sealed node last found out about its clear zone keys. A report never reads
// a file, because a user's file may lie on a share that hangs. Safe for concurrent use.
type clearKeys struct {
	mu    sync.Mutex // guards the rest
	lines []string   // of clearKeysFile
	file  string     // a file that still has keys in clear, or ""
}

// look reads clearKeysFile and the files that it names, and reports whether one of them still has
// keys in clear.
func (c *clearKeys) look(ctx context.Context, e env) (isLeft bool) {
	i := e.node.now().identity
	if i == nil || i.ledger == nil || !i.isSealedWorker() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var left string
	lines := e.dir.readClearKeys()
	// A node that an older version has joined has no line for the file of --guard-key.
	for _, path := range append(slices.Clip(lines), e.cfg.GuardKeyFile) {
		if !filepath.IsAbs(path) {
			continue
		}
		text, _ := textfile.Read(ctx, path, guard.KeyFileMax)
		if guard.QuotesKey(string(text)) {
			left = path
		}
		clear(text)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines, c.file = lines, agent.OneLine(left)
	return left != ""
}

// report returns the ID of the charter's zone key if that key was on the disk in clear, and a file
// that still has keys in clear.
func (c *clearKeys) report(l *ledger.Ledger) (keyID, file string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if key := l.Charter().Rules().GetKey(); key != nil && slices.Contains(c.lines, guard.KeyID(key)) {
		keyID = guard.KeyID(key)
	}
	return keyID, c.file
}
