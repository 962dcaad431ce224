package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// A fault in an imported package fails the check, but only for the system that has the fault.
func TestCheck(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", fstest.MapFS{
		"go.mod":           {Data: []byte("module m\ngo 1.27\n")},
		"m.go":             {Data: []byte(`package m; import _ "m/lib"`)},
		"lib/a_darwin.go":  {Data: []byte("package lib")},
		"lib/a_windows.go": {Data: []byte("package lib; func f() { missing() }")},
	}); err != nil {
		t.Fatal(err)
	}
	for target, want := range map[string]string{
		"darwin/arm64":  "<nil>",
		"windows/amd64": "undefined: missing",
		"linux/amd64":   "build constraints exclude all Go files",
	} {
		if err := check(".", target); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("check(%s) = %v, want %q", target, err, want)
		}
	}
}
