package backup

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/internal/state/backupfile"
	"warden/test/agetest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// All files have the same time, so the kept ones compete for one name.
func TestSaveLosesNoKeptFile(t *testing.T) {
	dir := t.TempDir()
	path, written := filepath.Join(dir, "a"), time.Date(2027, 1, 3, 15, 15, 33, 0, time.UTC)
	const kept = "a.kept-20270103T151533Z"
	for _, step := range []struct {
		content, why string
		failure      error
		want         string
		warns        bool
	}{
		{"1", "no file is there", nil, "a=1", false},
		{"2", "", nil, "a=2", false},
		{"3", "it differs", errors.New("cut"), "a=2", false},
		{"4", "it differs", nil, "a=4 " + kept + "=2", true},
		{"5", "it differs", nil, "a=5 " + kept + "=2 " + kept + "-2=4", true},
	} {
		var stderr strings.Builder
		receive := func(w io.Writer) error {
			_, err := io.WriteString(w, step.content)
			return cmp.Or(err, step.failure)
		}
		_, err := Save(cli.New(nil, io.Discard, &stderr), path, receive, func(_, _ io.ReadSeeker) string { return step.why })
		if err := os.Chtimes(path, written, written); err != nil {
			t.Fatal(err)
		}
		var files []string
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			content, _ := os.ReadFile(filepath.Join(dir, e.Name()))
			files = append(files, e.Name()+"="+string(content))
		}
		got, warns := strings.Join(files, " "), strings.Contains(stderr.String(), kept)
		if got != step.want || !errors.Is(err, step.failure) || warns != step.warns {
			t.Errorf("Save(%s) = %v, %q, leaves %s; want %s, and a warning: %v", step.content, err, &stderr, got, step.want, step.warns)
		}
	}
}

func TestWhichBackupsOfAClusterAreKept(t *testing.T) {
	var keys []*api.BackupRecipient
	for range 2 {
		key, err := agetest.ClassicKey()
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, &api.BackupRecipient{Id: api.BackupKeyID(key.Recipient().String()), Key: key.Recipient().String()})
	}
	file := func(id string, epoch uint64, keys ...*api.BackupRecipient) []byte {
		var b bytes.Buffer
		w, err := backupfile.Encrypt(&b, &api.Cluster{Id: id, ApplyVersion: warden.ApplyVersion, AuditEpoch: epoch, BackupRecipients: keys})
		if err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	old := file("c1", 0, keys[0])
	for _, c := range []struct {
		old, next []byte
		want      string
	}{
		{old, file("c1", 0, keys[0]), ""},
		{old, file("c1", 0, keys...), ""},
		{file("c1", 7, keys[0]), file("c1", 7, keys[0]), ""},
		{old, file("c2", 0, keys[0]), "from cluster c1"},
		{old, file("c1", 1, keys[0]), "restored or recovered"},
		{old, file("c1", 0, keys[1]), "does not open"},
		{old[:60], old, "cannot be read"},
	} {
		if got := whyKeep(bytes.NewReader(c.old), bytes.NewReader(c.next)); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("whyKeep(%.70q, %.70q) = %q, want %q", c.old, c.next, got, c.want)
		}
	}
}
