package process

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/test/testcluster"
)

// TestBlankCutShort checks that makeBlank replaces a truncated file. With a damaged file, tasks
// would get file systems without a size limit.
func TestBlankCutShort(t *testing.T) {
	testcluster.Need(t, "mkfs.ext4")
	dir := t.TempDir()
	for _, size := range []int64{0, 100} {
		path, err := makeBlank(dir, 64<<20)
		if err == nil {
			err = os.Truncate(path, size)
		}
		if err == nil {
			_, err = makeBlank(dir, 64<<20)
		}
		if err != nil {
			t.Fatal(err)
		}
		whole, err := unpack(path, filepath.Join(t.TempDir(), "copy"))
		if err != nil {
			t.Fatalf("unpack after the file was cut to %d bytes = %v", size, err)
		}
		whole.Close()
	}
}

// TestDamagedRecordOfARunningTask checks that the daemon does not adopt a running task whose record
// is damaged, and that it tells the operator what to do.
func TestDamagedRecordOfARunningTask(t *testing.T) {
	e, id := &Executor{dir: filepath.Join(t.TempDir(), "my state")}, warden.NewID()
	dir := filepath.Join(e.dir, id)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	lock, err := lockDir(dir) // A running supervisor would hold this lock.
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if err := os.WriteFile(filepath.Join(dir, recordFile), []byte(`{"TaskID":`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = e.Adopt(t.Context())
	command := "fuser -k '" + lock.Name() + "'"
	if warden.CodeOf(err) != warden.CodeCorrupt || !strings.Contains(warden.HintOf(err), command) {
		t.Errorf("Adopt() = %v, hint %q; want [corrupt] and the command %s", err, warden.HintOf(err), command)
	}
}
