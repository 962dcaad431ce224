//go:build linux

package volumetar_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/diskspace"
	"warden/internal/running/unowned"
	"warden/internal/running/volumetar"
	"warden/test/testcluster"
)

// output runs a script in dir.
func output(t *testing.T, dir, script string) []byte {
	t.Helper()
	testcluster.Need(t, strings.Fields(script)[0])
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.Output()
	must(t, err)
	return out
}

// database returns a volume of the user 1000, with ACLs and a hard link.
func database(t *testing.T) string {
	needsRoot(t)
	dir := t.TempDir() + "/data"
	must(t, os.Mkdir(dir, 0o750))
	output(t, dir, "mkdir a b; seq 999 >a/rows; seq 9 >b/rows; seq 5 >BZh9; ln a/rows b/link; chown -R 1000:1001 .; touch -d @9 . * */*")
	must(t, unix.Setxattr(dir+"/a", "system.posix_acl_default", []byte(acl), 0),
		unix.Setxattr(dir+"/b", "system.posix_acl_default", []byte(acl), 0),
		unix.Setxattr(dir+"/BZh9", "system.posix_acl_access", []byte(acl), 0))
	return dir
}

func TestArchivesOfOtherTools(t *testing.T) {
	dir := database(t)
	for script, strip := range map[string]uint8{
		"tar --xattrs -cz .": 0, "tar --xattrs --acls -V label -c .": 0, "tar --xattrs -c BZh9 a b": 0,
		"bsdtar -cf - .": 0, "bsdtar -czf - .": 0, "bsdtar -cjf - .": 0, "bsdtar --zstd -cf - .": 0,
		"tar --xattrs -C .. -c data": 1, "tar --xattrs -C .. -c ./data": 2, "tar --xattrs -cP $PWD": uint8(strings.Count(dir, "/")),
	} {
		t.Run(script, func(t *testing.T) {
			copy, archive := t.TempDir(), io.Reader(bytes.NewReader(output(t, dir, script)))
			if strip > 0 {
				archive = volumetar.Strip(archive, strip)
			}
			if found, err := volumetar.Unpack(t.Context(), copy, dir, archive, volumetar.Disk{}); err != nil || proto.Size(found) > 0 {
				t.Fatalf("Unpack() = %v, %v, want no findings", found, err)
			}
			output(t, copy, "touch -d @9 .")
			wantSame(t, copy, dir)
		})
	}
}

// Unpack reports the likely mistakes in an archive from tar: an enclosing folder, no files, a
// missing owner, Apple's extra files and lost ACLs.
func TestFindings(t *testing.T) {
	for script, want := range map[string]*api.ArchiveFindings{
		"tar -C .. -c data":                                 {TopFolder: "data", TopDepth: 1},
		"tar -C .. -c ./data/a":                             {TopFolder: "data/a", TopDepth: 3},
		"tar -c ./a ./b":                                    {},
		"tar -c --no-recursion . ./a":                       {},
		"tar -c --no-recursion .":                           {Empty: true},
		"tar -c --owner=501 .":                              {MissingUid: 1000},
		"mkdir x; cp -a a x; tar -C x -c .":                 {MissingUid: 1000},
		"touch ._a; tar -c ._a a":                           {AppleFiles: 1, TopFolder: "a", TopDepth: 1},
		"tar -c -H pax --pax-option=SCHILY.acl.ace:=x BZh9": {LostAcls: 1},
		// GNU tar writes only the name of the user 7.
		"tar -c --acls .": {LostAcls: 3},
	} {
		dir := database(t)
		got, err := volumetar.Unpack(t.Context(), t.TempDir(), dir, bytes.NewReader(output(t, dir, script)), volumetar.Disk{})
		if !proto.Equal(got, want) || err != nil {
			t.Errorf("Unpack(%s) = %v, %v, want %v", script, got, err, want)
		}
	}
}

func TestFoldersWithoutEntriesBelongToTheOwnerOfTheFiles(t *testing.T) {
	copy := t.TempDir()
	must(t, unpack(t, copy, bytes.NewReader(output(t, database(t), "tar -c a/rows"))))
	if got := string(output(t, copy, "stat -c %u:%g . a")); got != "1000:1001\n1000:1001\n" || !unowned.Is(copy) {
		t.Errorf("the owners = %q, and unowned.Is() = %v, want 1000:1001 and true", got, unowned.Is(copy))
	}
}

func TestRefusalsNameTheCause(t *testing.T) {
	dir := database(t)
	for script, want := range map[string]string{
		"true": "is empty", "echo 'CREATE TABLE t;' | gzip": "SQL dump", "tar -c absent || true": "no entries",
		"bsdtar -cJf - .": "with xz", "bsdtar --format zip -cf - .": "zip file", "tar -cz . | gzip": "twice",
		"tar -cP $PWD": "absolute", "tar -c -g ../snapshot .": "incremental", "tar -cz .; seq 99": "after the end",
		"tar -c -H pax --pax-option=WARDEN.strip-components=1 *": "would drop this file",
		"head -c 2048 /dev/zero >z; tar -c z a | head -c 2560":   "ends early",
	} {
		t.Run(script, func(t *testing.T) {
			if _, err := volumetar.Check(t.Context(), bytes.NewReader(output(t, dir, script))); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("Check() = %v, want %q", err, want)
			}
		})
	}
}

func TestCompressedArchivesEndExactly(t *testing.T) {
	dir := database(t)
	for _, method := range []string{"--gzip", "--bzip2", "--zstd"} {
		whole := output(t, dir, "bsdtar -cf ../file "+method+" .; cat ../file")
		padded, needed := append(whole, make([]byte, 20)...), len(bytes.TrimRight(whole, "\x00"))
		for n := range padded {
			if _, err := volumetar.Check(t.Context(), bytes.NewReader(padded[:n])); (err == nil) != (n >= needed) {
				t.Errorf("Check(%d of %d bytes of %s) = %v", n, len(whole), method, err)
			}
		}
	}
}

func TestTheDiskNeverRunsShort(t *testing.T) {
	needsRoot(t)
	for name, c := range map[string]struct {
		used, files, size, depth int
		want                     warden.Code
	}{
		"one file":                    {0, 1, 14 << 20, 0, warden.CodeTooLarge},
		"many files":                  {0, 200, 70_000, 0, warden.CodeTooLarge},
		"inodes":                      {0, 490, 0, 0, warden.CodeTooLarge},
		"implied folders":             {0, 1, 0, 490, warden.CodeTooLarge},
		"a disk that is nearly short": {11500 << 10, 1, 1 << 20, 0, warden.CodeTooLarge},
		"just enough room":            {0, 11, 1 << 20, 0, ""},
		"a disk that is short":        {13 << 20, 1, 1 << 20, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			disk := t.TempDir()
			if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size=16m,nr_inodes=500"); err != nil {
				t.Skip(err)
			}
			defer unix.Unmount(disk, unix.MNT_DETACH)
			var archive bytes.Buffer
			z := gzip.NewWriter(&archive)
			w := tar.NewWriter(z)
			for i := range c.files {
				must(t, w.WriteHeader(&tar.Header{Name: fmt.Sprint(strings.Repeat("a/", c.depth), i), Size: int64(c.size)}))
				w.Write(make([]byte, c.size))
			}
			must(t, w.Close(), z.Close(), os.WriteFile(disk+"/used", make([]byte, c.used), 0o600))
			if err := unpack(t, disk, &archive); warden.CodeOf(err) != c.want {
				t.Errorf("Unpack() = %v, want the code %q", err, c.want)
			}
			s, _ := diskspace.Of(disk)
			if c.used == 0 && s.Free < diskspace.ShortBytes(s.Size) || s.FreeInodes < diskspace.ShortInodes(s.Inodes) {
				t.Errorf("the disk has run short: %+v", s)
			}
		})
	}
}

func TestStrippingMergesNoFolders(t *testing.T) {
	archive := output(t, t.TempDir(), "mkdir -p top/a top/b; touch top/a/rows top/b/rows; tar -c top/*")
	for n, want := range map[uint8]warden.Code{1: "", 2: warden.CodeInvalid} {
		if _, err := volumetar.Check(t.Context(), volumetar.Strip(bytes.NewReader(archive), n)); warden.CodeOf(err) != want {
			t.Errorf("Check(without %d folders) = %v, want the code %q", n, err, want)
		}
	}
}
