package dockerapi

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
)

func TestCopyPath(t *testing.T) {
	for asked, want := range map[string]string{"etc": "/etc", "/a/../../b/": "/b/", "/a/.": "/a/.", "a/./": "/a/.", ".": "/.", "/": "/", "..": "/"} {
		if got := copyPath(asked); got != want {
			t.Errorf("copyPath(%q) = %q, want %q", asked, got, want)
		}
	}
}

// A task may forge its archive, but the client unpacks only the tree that it has asked for.
func TestVetArchive(t *testing.T) {
	kinds := map[byte]byte{'/': tar.TypeDir, '@': tar.TypeSymlink, '=': tar.TypeLink, '%': tar.TypeChar, '*': tar.TypeReg}
	for _, c := range []struct {
		root, entries string
		ok            bool
	}{
		{"d", "d/ d/a/ d/a/b/ d/a/b/f* d/l@ d/c/ d/f*", true},
		{".", "./ ./f*", true},
		{"/", "/ /etc/ /etc/f*", true},
		{"l", "l@", true},
		{"f", ".profile*", false},
		{"f", "f* .profile*", false},
		{"d", "d/ e/", false},
		{"d", "d/ /f*", false},
		{"d", "d/ d/../", false},
		{"d", "d/ d/../f*", false},
		{"d", "d/ d/.@", false},
		{"l", "l@ l/f*", false},
		{"d", "d/ d/a/ d/a@ d/a/f*", false},
		{"d", "d/ d/a@ d/a/ d/a/f*", false},
		{"d", "d/ d/a/ d/a/l@ d/b* d/a/ d/a/l*", false},
		{"d", "d/ d/f=", false},
		{"d", "d/ d/disk%", false},
		{".", ".@", false},
	} {
		var in, out bytes.Buffer
		w := tar.NewWriter(&in)
		for entry := range strings.FieldsSeq(c.entries) {
			h := &tar.Header{Typeflag: kinds[entry[len(entry)-1]], Name: strings.TrimRight(entry, "@=%*"), Linkname: "/etc", Mode: 0o4755}
			if err := w.WriteHeader(h); err != nil {
				t.Fatal(err)
			}
		}
		w.Close()
		if err := vetArchive(&out, &in, c.root); c.ok && err != nil || !c.ok && !errors.Is(err, errForged) {
			t.Errorf("vetArchive(%s, %s) = %v, want success %t", c.root, c.entries, err, c.ok)
		}
		if h, err := tar.NewReader(&out).Next(); c.ok && (err != nil || h.Mode != 0o755) {
			t.Errorf("vetArchive(%s) begins with %+v, %v, want a mode without set-uid", c.entries, h, err)
		}
	}
	if err := vetArchive(io.Discard, strings.NewReader(""), "f"); err == nil {
		t.Error("vetArchive(nothing) = nil, want an error")
	}
}

func TestFormatTop(t *testing.T) {
	got := formatTop(&api.ProcessList{Omitted: 7, Processes: []*api.Process{
		{Pid: 8, ParentPid: 1, Uid: 33, AgeNs: int64(2 * time.Hour), CpuNanos: int64(time.Hour + 61*time.Second), Command: "a\n\x1b[2J"},
	}}, time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)).Processes
	if want := strings.Split(`33,8,1,50,10:00,?,01:01:01,a \x1b[2J`, ","); !slices.Equal(got[0], want) || got[1][7] != "(7 more processes)" {
		t.Errorf("formatTop() = %q, want %q and the number of the others", got, want)
	}
}
