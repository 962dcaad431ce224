package textfile

import (
	"os"
	"path/filepath"
	"testing"

	"warden"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestRead(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	for content, want := range map[string]warden.Code{
		"abc": "", "\ufeffabc": "", "\xff\xfea\x00b\x00c\x00": "", "\xfe\xff\x00a\x00b\x00c": "", "a\x00b\x00c\x00": "", "123456789": warden.CodeTooLarge,
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Read(t.Context(), path, 8); warden.CodeOf(err) != want || err == nil && string(got) != "abc" {
			t.Errorf("Read(%q) = %q, %v, want abc or the code %q", content, got, err, want)
		}
	}
	for path, want := range map[string]warden.Code{dir: warden.CodeInvalid, path + "x": warden.CodeNotFound} {
		if _, err := Read(t.Context(), path, 8); warden.CodeOf(err) != want {
			t.Errorf("Read(%s) = %v, want [%s]", path, err, want)
		}
	}
}
