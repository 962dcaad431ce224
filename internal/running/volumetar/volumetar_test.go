//go:build linux

package volumetar_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/running/volumetar"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func needsRoot(t testing.TB) {
	if os.Geteuid() != 0 {
		t.Skip("owners need root")
	}
}

// acl lets the user 7 read, in the kernel's encoding.
const acl = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x04\x00\x07\x00\x00\x00\x04\x00\x05\x00\xff\xff\xff\xff" +
	"\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x00\x00\xff\xff\xff\xff"

// sample returns a folder with each kind of file that an archive keeps.
func sample(t testing.TB) string {
	needsRoot(t)
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	long := strings.Repeat("long/", 40) + "n\xffme\n"
	must(t, os.MkdirAll(at(filepath.Dir(long)), 0o750), os.Mkdir(at("shared"), 0o700), os.Mkdir(at("empty"), 0o500))
	for _, name := range []string{"file", "shared/plain", long, "old"} {
		must(t, os.WriteFile(at(name), []byte(name), 0o640))
	}
	for name, offsets := range map[string][]int64{"holes": {1 << 20, 5 << 20}, "tail": {0, 16<<20 - 1}, long + "hole": nil} {
		f, err := os.Create(at(name))
		must(t, err, f.Truncate(16<<20))
		for _, offset := range offsets {
			_, err := f.WriteAt([]byte("island"), offset)
			must(t, err)
		}
		must(t, f.Close())
	}
	must(t, os.Link(at(long), at("hard")), os.Link(at("holes"), at("shared/holes")),
		os.Symlink("/etc/passwd", at("absolute")), os.Symlink("../"+long, at("shared/relative")), unix.Mkfifo(at("pipe"), 0o620),
		os.Chown(at("file"), 4_000_000_000, 70), unix.Chmod(at("file"), 0o6755), os.Lchown(at("absolute"), 5, 6), os.Chown(dir, 999, 999),
		unix.Chmod(at("shared"), 0o3770), unix.Setxattr(at("shared"), "system.posix_acl_default", []byte(acl), 0),
		unix.Setxattr(at("old"), "system.posix_acl_access", []byte(acl), 0),
		unix.Setxattr(at("file"), "user.a=b%3D", []byte("\x00\n\xff"), 0), unix.Setxattr(at("holes"), "user.empty", nil, 0),
		unix.Setxattr(at("file"), "security.capability", []byte("\x01\x00\x00\x02\x00\x04"+strings.Repeat("\x00", 14)), 0),
		unix.Lsetxattr(at("absolute"), "trusted.link", []byte("x"), 0),
		unix.UtimesNano(at("old"), []unix.Timespec{{}, {Sec: -100}}))
	return dir
}

// picture describes each file below dir.
func picture(t testing.TB, dir string) map[string]string {
	files, first := map[string]string{}, map[uint64]string{}
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		must(t, err)
		name, st := strings.TrimPrefix(path, dir), info.Sys().(*syscall.Stat_t)
		if first[st.Ino] == "" {
			first[st.Ino] = name
		}
		target, _ := os.Readlink(path)
		text := fmt.Sprintf("%o %d:%d %d %q %q", st.Mode, st.Uid, st.Gid, info.ModTime().UnixNano(), first[st.Ino], target)
		if info.Mode().IsRegular() {
			data, err := os.ReadFile(path)
			must(t, err)
			text += fmt.Sprintf(" %.4x, %d MiB on disk", sha256.Sum256(data), st.Blocks>>11)
		}
		buffer := make([]byte, 4096)
		n, err := unix.Llistxattr(path, buffer)
		for _, attribute := range slices.Sorted(strings.FieldsFuncSeq(string(buffer[:n]), func(r rune) bool { return r == 0 })) {
			n, _ := unix.Lgetxattr(path, attribute, buffer)
			text += fmt.Sprintf(" %s=%q", attribute, buffer[:n])
		}
		files[name] = text
		return err
	}))
	return files
}

func wantSame(t *testing.T, copy, original string) {
	t.Helper()
	got, want := picture(t, copy), picture(t, original)
	for _, name := range slices.Concat(slices.Collect(maps.Keys(got)), slices.Collect(maps.Keys(want))) {
		if got[name] != want[name] {
			t.Errorf("the copy of %q = %s, want %s", name, got[name], want[name])
			got[name] = want[name]
		}
	}
}

func archiveOf(t testing.TB, dir string) []byte {
	var archive bytes.Buffer
	_, err := volumetar.Write(&archive, dir)
	must(t, err)
	return archive.Bytes()
}

func gnuTar(t *testing.T, in []byte, args ...string) []byte {
	cmd := exec.Command("tar", append([]string{"--numeric-owner", "--xattrs", "--xattrs-include=*"}, args...)...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = bytes.NewReader(in), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("tar %v = %v: %s", args, err, &stderr)
	}
	return out
}

func TestEverythingComesBack(t *testing.T) {
	dir, own, gnu, foreign := sample(t), t.TempDir(), t.TempDir(), t.TempDir()
	archive := archiveOf(t, dir)
	if len(archive) > 1<<20 {
		t.Errorf("the archive has %d bytes, so it has the holes", len(archive))
	}
	must(t, unpack(t, own, bytes.NewReader(archive)))
	wantSame(t, own, dir)

	must(t, unpack(t, foreign, bytes.NewReader(gnuTar(t, nil, "-cS", "--format=posix", "-C", dir, "."))))
	wantSame(t, foreign, dir)

	// GNU tar sets a default ACL before it creates the folder's files, which inherit the ACL.
	must(t, unix.Removexattr(filepath.Join(dir, "shared"), "system.posix_acl_default"))
	gnuTar(t, archiveOf(t, dir), "-x", "-C", gnu)
	wantSame(t, gnu, dir)
}

func TestFileWithMoreHolesThanTheMapTakes(t *testing.T) {
	needsRoot(t)
	dir, copy := inMemory(t), inMemory(t) // A disk may take a minute to delete such a file.
	f, err := os.Create(filepath.Join(dir, "comb"))
	must(t, err)
	for i := range int64(27_000) {
		_, err := f.WriteAt([]byte{1}, i*8192)
		must(t, err)
	}
	must(t, f.Close())
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		_, err := volumetar.Write(w, dir)
		w.CloseWithError(err)
	}()
	must(t, unpack(t, copy, r))
	wantSame(t, copy, dir)
}

// Reading these holes as zeros would take years, so the test would time out.
func TestHolesAreNotRead(t *testing.T) {
	needsRoot(t)
	const size = 1 << 62
	dir, copy := inMemory(t), inMemory(t)
	f, err := os.Create(filepath.Join(dir, "huge"))
	must(t, err)
	_, err = f.WriteAt([]byte("x"), size/2)
	must(t, err, f.Truncate(size), f.Close())
	archive := archiveOf(t, dir)
	must(t, unpack(t, copy, bytes.NewReader(archive)))
	f, err = os.Open(filepath.Join(copy, "huge"))
	must(t, err)
	defer f.Close()
	got := make([]byte, 3)
	_, err = f.ReadAt(got, size/2-1)
	if end, _ := f.Seek(0, io.SeekEnd); err != nil || string(got) != "\x00x\x00" || end != size {
		t.Errorf("the copy has %q in its middle and %d bytes (%v), want the x and %d bytes", got, end, err, size)
	}
	// If the map claims too little, the rest of the entry must not be read as further entries.
	short := bytes.Replace(archive, []byte("\n4096\n"), []byte("\n0000\n"), 1)
	if err := unpack(t, copy, bytes.NewReader(short)); err == nil || !strings.Contains(err.Error(), "does not match") {
		t.Errorf("Unpack(a map that is too short) = %v, want an error about the map", err)
	}
	for n := 0; n < len(archive); n += 256 {
		if err := unpack(t, copy, bytes.NewReader(archive[:n])); warden.CodeOf(err) != warden.CodeCorrupt {
			t.Errorf("Unpack(%d of %d bytes) = %v, want the code %q", n, len(archive), err, warden.CodeCorrupt)
		}
	}
}

// inMemory returns a new folder on tmpfs.
func inMemory(t *testing.T) string {
	dir := t.TempDir()
	must(t, unix.Mount("test", dir, "tmpfs", 0, ""))
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func TestDevicesAreCounted(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	must(t, unix.Mknod(dir+"/null", unix.S_IFCHR, int(unix.Mkdev(1, 3))), unix.Mknod(dir+"/socket", unix.S_IFSOCK, 0))
	var archive bytes.Buffer
	if devices, err := volumetar.Write(&archive, dir); devices != 1 || err != nil || string(gnuTar(t, archive.Bytes(), "-t")) != "./\n" {
		t.Errorf("Write(a device and a socket) = %d, %v, want 1 device and neither in the archive", devices, err)
	}
}

// A task swaps a file and a folder for links that lead out, and changes the size of a file.
func TestWriteStaysInsideWhileFilesChange(t *testing.T) {
	needsRoot(t)
	dir, outside := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(outside+"/file", []byte("SECRET"), 0o600), os.Mkdir(dir+"/folder", 0o700),
		os.WriteFile(dir+"/folder/file", nil, 0o600), os.WriteFile(dir+"/file", nil, 0o600), os.WriteFile(dir+"/log", nil, 0o600),
		os.Symlink(outside, dir+"/folder-link"), os.Symlink(outside+"/file", dir+"/file-link"))
	stop := make(chan struct{})
	var task sync.WaitGroup
	defer task.Wait()
	defer close(stop)
	task.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			for _, name := range []string{dir + "/folder", dir + "/file"} {
				_ = unix.Renameat2(unix.AT_FDCWD, name, unix.AT_FDCWD, name+"-link", unix.RENAME_EXCHANGE)
			}
			_ = os.WriteFile(dir+"/log", make([]byte, i%3*5000), 0o600)
		}
	})
	for range 300 {
		archive := archiveOf(t, dir)
		if bytes.Contains(archive, []byte("SECRET")) {
			t.Fatal("the archive has a file from outside the folder")
		}
		must(t, unpack(t, t.TempDir(), bytes.NewReader(archive)))
	}
}

func tarOf(t testing.TB, headers ...tar.Header) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, h := range headers {
		must(t, w.WriteHeader(&h))
	}
	must(t, w.Close())
	return archive.Bytes()
}

// beside unpacks an archive beside a folder "outside", which must not change.
func beside(t *testing.T, archive []byte) error {
	top := t.TempDir()
	must(t, os.Mkdir(top+"/volume", 0o700), os.Mkdir(top+"/outside", 0o700), os.WriteFile(top+"/outside/file", nil, 0o600))
	before := picture(t, top+"/outside")
	err := unpack(t, top+"/volume", bytes.NewReader(archive))
	var st unix.Stat_t
	must(t, unix.Stat(top+"/outside/file", &st))
	if left, _ := os.ReadDir(top); len(left) != 2 || st.Nlink != 1 || !maps.Equal(picture(t, top+"/outside"), before) {
		t.Errorf("Unpack() = %v, and has changed something outside the volume", err)
	}
	return err
}

type badArchive struct {
	code    warden.Code
	archive []byte
}

func badArchives(t testing.TB) map[string]badArchive {
	file := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o777} }
	link := func(kind byte, name, to string) tar.Header {
		return tar.Header{Typeflag: kind, Name: name, Linkname: to}
	}
	out, whole := link(tar.TypeSymlink, "out", "../outside"), tarOf(t, file("a"), file("b"))
	return map[string]badArchive{
		"a path with dots":            {warden.CodeInvalid, tarOf(t, file("a/../../outside/new"))},
		"an absolute path":            {warden.CodeInvalid, tarOf(t, file("/proc/self/new"))},
		"a file behind a link":        {warden.CodeInvalid, tarOf(t, out, file("out/new"))},
		"a folder in place of a link": {warden.CodeInvalid, tarOf(t, out, tar.Header{Typeflag: tar.TypeDir, Name: "out/", Mode: 0o777})},
		"a hard link with dots":       {warden.CodeInvalid, tarOf(t, link(tar.TypeLink, "a", "../outside/file"))},
		"a hard link behind a link":   {warden.CodeInvalid, tarOf(t, out, link(tar.TypeLink, "a", "out/file"))},
		"a device": {warden.CodeInvalid,
			tarOf(t, tar.Header{Typeflag: tar.TypeChar, Name: "null", Devmajor: 1, Devminor: 3})},
		"an owner of -1":            {warden.CodeInvalid, tarOf(t, tar.Header{Typeflag: tar.TypeReg, Name: "a", Uid: 1<<32 - 1})},
		"a long path":               {warden.CodeTooLarge, tarOf(t, file(strings.Repeat("a/", 2048)+"a"))},
		"no entry":                  {warden.CodeCorrupt, tarOf(t)},
		"no tar":                    {warden.CodeCorrupt, bytes.Repeat([]byte("text"), 1000)},
		"data after the end":        {warden.CodeCorrupt, slices.Concat(whole, whole)},
		"a file in place of a link": {"", tarOf(t, link(tar.TypeSymlink, "a", "../outside/file"), file("a"))},
		"a hard link to a link":     {"", tarOf(t, link(tar.TypeSymlink, "a", "../outside/file"), link(tar.TypeLink, "b", "a"))},
	}
}

func TestBadArchives(t *testing.T) {
	needsRoot(t)
	for name, c := range badArchives(t) {
		if err := beside(t, c.archive); warden.CodeOf(err) != c.code {
			t.Errorf("Unpack(%s) = %v, want the code %q", name, err, c.code)
		}
	}
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/zeros", make([]byte, 1500), 0o600), os.Symlink("zeros", dir+"/link"))
	whole := archiveOf(t, dir)
	for n := 0; n < len(whole); n += 256 {
		if err := beside(t, whole[:n]); warden.CodeOf(err) != warden.CodeCorrupt {
			t.Errorf("Unpack(%d of %d bytes) = %v, want the code %q", n, len(whole), err, warden.CodeCorrupt)
		}
	}
}

func FuzzUnpack(f *testing.F) {
	needsRoot(f)
	for _, c := range badArchives(f) {
		f.Add(c.archive)
	}
	f.Fuzz(func(t *testing.T, archive []byte) { _ = beside(t, archive) })
}

func TestDefaultACLsAreBounded(t *testing.T) {
	needsRoot(t)
	var folders []tar.Header
	for depth := range 20 {
		folders = append(folders, tar.Header{Typeflag: tar.TypeDir, Name: strings.Repeat("a/", depth+1),
			PAXRecords: map[string]string{"SCHILY.xattr.system.posix_acl_default": strings.Repeat("x", 512<<10)}})
	}
	if err := beside(t, tarOf(t, folders...)); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("Unpack(nested folders with 10 MiB of ACLs) = %v, want the code %q", err, warden.CodeTooLarge)
	}
}

func TestTheReserveIsNotMeasuredForEachFile(t *testing.T) {
	needsRoot(t)
	const files = 1000 // They take 4,000 KiB, and the disk is short after 3,072 KiB.
	from, dir := t.TempDir(), t.TempDir()
	must(t, unix.Mount("test", dir, "tmpfs", 0, "size=4m"))
	defer unix.Unmount(dir, unix.MNT_DETACH)
	for i := range files {
		must(t, os.WriteFile(filepath.Join(from, fmt.Sprint(i)), []byte("x"), 0o600))
	}
	var archive bytes.Buffer
	_, err := volumetar.Write(&archive, from)
	must(t, err)
	calls := 0
	_, err = volumetar.Unpack(t.Context(), dir, "", &archive, volumetar.Disk{Reclaim: func(int64) error { calls++; return nil }})
	if err != nil || calls == 0 || calls > 10 {
		t.Errorf("Unpack(into the reserve) = %v after %d calls of Reclaim, want success after 1 to 10", err, calls)
	}
}

func unpack(t *testing.T, dir string, from io.Reader) error {
	_, err := volumetar.Unpack(t.Context(), dir, "", from, volumetar.Disk{})
	return err
}
