package docker

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"warden/cmd/wardenctl/internal/ui"
	"warden/test/testcluster"
)

func TestEachEnterGivesOneAddress(t *testing.T) {
	count := 0
	onEnter(t.Context(), strings.NewReader("\n\r\n"+strings.Repeat("x", 10_000)+"\nno end"), func() { count++ })
	if count != 3 {
		t.Errorf("onEnter(three lines) made %d calls", count)
	}
}

// The browser's command line has only the path of a private file.
func TestOpenInBrowser(t *testing.T) {
	const address = "http://127.0.0.1:1/#code=CANARY"
	folder := t.TempDir()
	pipe := filepath.Join(folder, "arguments")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	err := testcluster.WriteProgram(filepath.Join(folder, "xdg-open"), []byte("#!/bin/sh\nprintf %s \"$*\" >'"+pipe+"'\n"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", folder)
	remove, err := ui.OpenInBrowser(address)
	if err != nil {
		t.Fatal(err)
	}
	arguments, _ := os.ReadFile(pipe)
	path := string(arguments)
	content, _ := os.ReadFile(path)
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 || strings.Contains(path, "CANARY") ||
		!strings.Contains(string(content), address) {
		t.Errorf("the browser got %q with the content %q: %v, %v", path, content, info, err)
	}
	remove()
	if _, err := os.Stat(filepath.Dir(path)); err == nil {
		t.Error("the file's folder is still there")
	}
}
