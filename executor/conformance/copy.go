package conformance

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// archiveOf returns an archive. An entry is "FOLDER/", "LINK -> TARGET" or "FILE=CONTENT".
func archiveOf(entries ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, entry := range entries {
		name, content, _ := strings.Cut(entry, "=")
		h := &tar.Header{Name: name, Mode: 0o640, Size: int64(len(content)), Uid: 4321}
		if link, target, is := strings.Cut(entry, " -> "); is {
			h.Typeflag, h.Name, h.Linkname = tar.TypeSymlink, link, target
		} else if strings.HasSuffix(entry, "/") {
			h.Typeflag, h.Mode = tar.TypeDir, 0o750
		}
		_ = w.WriteHeader(h) // A buffer takes everything.
		_, _ = io.WriteString(w, content)
	}
	_ = w.Close()
	return b.Bytes()
}

// copyOut returns the line that describes path, and the sorted entries in the form of archiveOf.
func copyOut(t *testing.T, task executor.Task, path string) (stat string, entries []string, err error) {
	var b bytes.Buffer
	if err := as[executor.Copier](t, task).Copy(t.Context(), executor.Copy{Path: path, To: &b}); err != nil {
		return "", nil, err
	}
	from := bufio.NewReader(&b)
	stat, _ = from.ReadString('\n')
	for r := tar.NewReader(from); ; {
		h, err := r.Next()
		if err == io.EOF {
			return stat, slices.Sorted(slices.Values(entries)), nil
		} else if err != nil {
			return "", nil, err
		}
		content, _ := io.ReadAll(r)
		entries = append(entries, h.Name+map[byte]string{tar.TypeSymlink: " -> " + h.Linkname, tar.TypeReg: "=" + string(content)}[h.Typeflag])
	}
}

// testCopy copies files in both directions, with the rights of a user who is not root.
func testCopy(t *testing.T, s suite, init string) {
	spec := s.under(init, "echo ready; "+Idle)
	if s.OwnFiles {
		spec.Container.User = "1:8"
	}
	if init == taskspec.InitAlways {
		spec.Container.Ulimits = []taskspec.Ulimit{{Name: "nofile", Soft: 200, Hard: 300}}
	}
	task := s.startReady(t, spec)
	copyIn := func(path string, archive []byte) error {
		return as[executor.Copier](t, task).Copy(t.Context(), executor.Copy{Path: path, From: bytes.NewReader(archive)})
	}
	tree := []string{"d/", "d/big=" + strings.Repeat("0123456789abcde\n", 1<<16), "d/link -> sub/f", "d/sub/", "d/sub/f=text"}
	if err := copyIn("/tmp", archiveOf(tree...)); err != nil {
		t.Fatalf("Copy(into /tmp) = %v", err)
	}
	if _, got, errs := execute(t, task, script(`cd /tmp/d; test -O link && stat -c %a . sub/f && cat link`)); got != "750\n640\ntext" {
		t.Errorf("the copied files give %q%s, want the task's user as their owner, and the archive's modes", got, errs)
	}
	if _, got, err := copyOut(t, task, "/tmp/d"); !slices.Equal(got, tree) {
		t.Errorf("Copy(out of /tmp/d) = %.40q, %v, want %.40q", got, err, tree)
	}
	if stat, got, err := copyOut(t, task, "/tmp/d/link"); !strings.Contains(stat, `"/tmp/d/sub/f"`) || !slices.Equal(got, []string{"link -> sub/f"}) {
		t.Errorf("Copy(out of a link) = %s%q, %v, want the link and its target's path", stat, got, err)
	}
	var zipped bytes.Buffer
	zip := gzip.NewWriter(&zipped)
	_, _ = zip.Write(archiveOf("f=new"))
	_ = zip.Close()
	err := copyIn("/tmp/d/sub", zipped.Bytes())
	if _, got, _ := copyOut(t, task, "/tmp/d/sub/."); !slices.Equal(got, []string{"./", "./f=new"}) {
		t.Errorf("a compressed archive leaves %q, %v, want the new file", got, err)
	}

	// A link leads where it leads for the program, so no link reaches this folder of the node.
	outside := t.TempDir()
	if err := os.WriteFile(filepath.Join(outside, "f"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	execute(t, task, script("touch /tmp/closed; chmod 0 /tmp/closed; ln -s /../.."+outside+" /tmp/node"))
	for what, c := range map[string]struct {
		path    string
		archive []byte // nil copies out
		want    warden.Code
	}{
		"a missing file":          {"/tmp/missing", nil, warden.CodeNotFound},
		"a file of the node":      {"/tmp/node/f", nil, warden.CodeNotFound},
		"an unreadable file":      {"/tmp/closed", nil, warden.CodeInvalid},
		"a missing folder":        {"/tmp/missing", archiveOf("f="), warden.CodeNotFound},
		"an unwritable folder":    {"/usr", archiveOf("f="), warden.CodeInvalid},
		"a link to the node":      {"/tmp", archiveOf("out -> "+outside, "out/new="), warden.CodeInvalid},
		"an entry above":          {"/tmp/d", archiveOf("../f="), warden.CodeInvalid},
		"a file for a folder":     {"/tmp", archiveOf("d="), warden.CodeInvalid},
		"an archive that is cut":  {"/tmp", archiveOf("cut=" + strings.Repeat("x", 2000))[:1000], warden.CodeInvalid},
		"something else than tar": {"/tmp", bytes.Repeat([]byte("text"), 200), warden.CodeInvalid},
	} {
		if c.archive == nil {
			_, _, err = copyOut(t, task, c.path)
		} else {
			err = copyIn(c.path, c.archive)
		}
		if warden.CodeOf(err) != c.want {
			t.Errorf("Copy(%s) = %v, want [%s]", what, err, c.want)
		}
	}
	if files, _ := os.ReadDir(outside); len(files) != 1 {
		t.Errorf("the node's folder has %v, want only its own file", files)
	}
	testProcesses(t, task)
}

// testProcesses checks that the list of processes has what a command in the task sees.
func testProcesses(t *testing.T, task executor.Task) {
	sleeper := converse(t, task, script(`echo $(id -u) $$ $PPID; read line`))
	want := sleeper.line()
	list, omitted, err := as[executor.ProcessLister](t, task).Processes(100)
	i := slices.IndexFunc(list, func(p executor.Process) bool { return strings.HasSuffix(p.Command, "read line") })
	if i < 0 || omitted != 0 || fmt.Sprint(list[i].UID, list[i].PID, list[i].ParentPID) != want || list[i].Age < 0 || list[i].Age > patience {
		t.Fatalf("Processes() = %+v, %d, %v, want a new shell with the user and the IDs %s", list, omitted, err, want)
	}
	if list[0].PID != 1 || list[0].ParentPID != 0 || list[1].PID == 1 {
		t.Errorf("Processes() = %+v, want one process 1, and none from outside the task", list)
	}
	if list, omitted, err := as[executor.ProcessLister](t, task).Processes(1); len(list) != 1 || omitted == 0 {
		t.Errorf("Processes(1) = %+v, %d, %v, want one process and the number of the others", list, omitted, err)
	}
	sleeper.cancel()
	_, _ = sleeper.end()
}
