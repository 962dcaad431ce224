package conformance

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

func volume(name, target string) taskspec.Mount {
	return taskspec.Mount{Type: taskspec.MountVolume, Source: name, Target: target}
}

// bind returns a bind mount of source, for a task that may mount any path below dir.
func bind(dir, source, target string) taskspec.Mount {
	return taskspec.Mount{Type: taskspec.MountBind, Source: source, Target: target, Allowed: []string{dir}}
}

// mounting returns a copy of spec that has the given mounts.
func mounting(spec executor.Spec, mounts ...taskspec.Mount) executor.Spec {
	spec.Mounts = mounts
	return spec
}

// needsMounts skips the test on a kernel without detached mounts, after checking that the executor
// refuses mounts there.
func (s suite) needsMounts(t *testing.T) {
	if s.e.SecretMounts() != "bind" {
		return
	}
	if _, err := s.e.Start(t.Context(), mounting(s.spec("true"), volume("", "/data"))); warden.CodeOf(err) != warden.CodeUnsupported {
		t.Errorf("Start(a mount on an old kernel) = %v, want %s", err, warden.CodeUnsupported)
	}
	t.Skip("a kernel without detached mounts refuses all mounts")
}

// newVolume returns the name of a volume that is removed at the end of the test.
func (s suite) newVolume(t *testing.T) string {
	name := "conformance-" + warden.NewID()
	t.Cleanup(func() {
		if err := s.e.(executor.Volumes).RemoveVolume(context.Background(), name); err != nil {
			t.Errorf("RemoveVolume(%s) = %v", name, err)
		}
	})
	return name
}

// want runs a task to its end and compares its standard output with want.
func (s suite) want(t *testing.T, spec executor.Spec, want string) {
	t.Helper()
	task := s.start(t, spec)
	exit := wait(t, task)
	if out, errs := output(t, task); out != want || exit.Code != 0 {
		t.Errorf("%q printed %q, %q (%+v), want %q", spec.Command, out, errs, exit, want)
	}
	must(t, task.Remove(t.Context()))
}

// testVolumes checks that a volume keeps its files and their owners across tasks and daemon
// restarts, until the volume is removed.
func testVolumes(t *testing.T, s suite) {
	s.needsMounts(t)
	name := s.newVolume(t)
	write := mounting(s.spec(`set -e; ls -A /srv/new/data; echo one >/srv/new/data/file; mkdir -m 700 /srv/new/data/dir; echo two >/srv/new/data/dir/file`), volume(name, "/srv/new/data"))
	s.want(t, write, "")
	s.e = s.Reopen(t, s.e)
	if _, err := adopt(t, s.e); err != nil {
		t.Fatal(err)
	}
	read := mounting(s.spec(`cat /data/file /data/dir/file; echo three >>/data/dir/file; test -O /data/file && test -O /data && echo mine; stat -c %a /data/dir; ls -A /anonymous; touch /anonymous/x`), volume(name, "/data"), volume("", "/anonymous"))
	s.want(t, read, "one\ntwo\nmine\n700\n")

	readOnly := volume(name, "/data")
	readOnly.ReadOnly = true
	part := volume(name, "/part")
	part.Subpath = "dir"
	s.want(t, mounting(s.spec(`cat /data/file /part/file; touch /data/x 2>&1 | grep -c Read-only; touch /part/new; ls /data/dir; ls -A /anonymous`), readOnly, part, volume("", "/anonymous")), "one\ntwo\nthree\n1\nfile\nnew\n")

	part.Subpath = "none"
	if _, err := s.e.Start(t.Context(), mounting(s.spec("true"), part)); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "none") {
		t.Errorf("Start(a folder that a volume does not have) = %v, want %s", err, warden.CodeInvalid)
	}

	// A task that has ended and is kept only for its log does not prevent the removal of a volume.
	s.finish(t, mounting(s.spec("true"), volume(name, "/data")))
	if err := s.e.(executor.Volumes).RemoveVolume(t.Context(), name); err != nil {
		t.Error(err)
	}
	s.want(t, mounting(s.spec("ls -A /data; echo empty"), volume(name, "/data")), "empty\n")
}

// testMountOverSecrets checks that a symlink in a task cannot redirect a mount onto the task's
// secrets or onto another mount.
func testMountOverSecrets(t *testing.T, s suite) {
	s.needsMounts(t)
	name := s.newVolume(t)
	s.want(t, mounting(s.spec(`perl -e 'symlink("/run/secrets", "/data/secrets") && symlink("/other", "/data/other") && symlink("/run", "/data/run") or die'`), volume(name, "/data")), "")
	for _, link := range []string{"secrets", "other", "run"} {
		spec := mounting(s.spec("true"), volume(name, "/data"), volume("", "/data/"+link), volume("", "/other"))
		file, _ := secret("one")
		spec.Secrets = []executor.SecretFile{file}
		if _, err := s.e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "/data/"+link) && !strings.Contains(err.Error(), "/other") {
			t.Errorf("Start(a mount at a link to /%s) = %v, want %s", link, err, warden.CodeInvalid)
		}
	}
}

// testVolumeFill checks that a new volume is filled with the image's files at its target, even if
// several tasks start at once. With NoCopy, the volume stays empty.
func testVolumeFill(t *testing.T, s suite) {
	s.needsMounts(t)
	found, err := filepath.Glob("/usr/lib/*/perl-base/File")
	if err != nil || len(found) == 0 {
		t.Skip(needsPerl)
	}
	dir := found[0]
	name := s.newVolume(t)
	var all sync.WaitGroup
	for range 3 {
		all.Go(func() {
			s.want(t, mounting(s.spec("test -s "+dir+"/Basename.pm; echo $?; stat -c %F "+dir+"/Basename.pm; test -O "+dir+"/Basename.pm; echo $?; touch "+dir+"/new"), volume(name, dir)), "0\nregular file\n0\n")
		})
	}
	all.Wait()
	empty := volume(s.newVolume(t), dir)
	empty.NoCopy = true
	s.want(t, mounting(s.spec("ls -A "+dir+"; touch "+dir+"/x"), empty), "")
	s.want(t, mounting(s.spec("ls -A "+dir), volume(empty.Source, dir)), "x\n")

	// A volume inside a bind mount gets the image's files, if there are any, and never the node's.
	node, outer := t.TempDir(), filepath.Dir(dir)
	must(t, os.Chmod(node, 0o755))
	for _, name := range []string{"/File", "/private"} {
		must(t, errors.Join(os.Mkdir(node+name, 0o700), os.WriteFile(node+name+"/key", nil, 0o600)))
	}
	s.want(t, mounting(s.spec("cd /a; ls -A private; echo empty"), bind(node, node, "/a"), volume("", "/a/private")), "empty\n")
	s.want(t, mounting(s.spec("cd "+dir+"; test -e key || ls Basename.pm"), bind(node, node, outer), volume("", dir)), "Basename.pm\n")
}

// testBindMounts checks that a task can mount the paths of its node that its zone allows, and that
// no symlink leads out of those paths.
func testBindMounts(t *testing.T, s suite) {
	s.needsMounts(t)
	dir := publicDir(t)
	shared := filepath.Join(dir, "shared")
	below := filepath.Join(shared, "below")
	for _, err := range []error{os.Mkdir(shared, 0o755), os.Mkdir(below, 0o755), os.WriteFile(filepath.Join(shared, "file"), []byte("hello\n"), 0o644), os.WriteFile(filepath.Join(dir, "secret"), []byte("secret\n"), 0o644),
		os.Symlink("../secret", filepath.Join(shared, "out")), os.Symlink("/etc", filepath.Join(shared, "etc")), os.Symlink(filepath.Join(shared, "file"), filepath.Join(shared, "in")),
		unix.Mount("test", below, "tmpfs", 0, "size=1m,mode=1777")} {
		must(t, err)
	}
	t.Cleanup(func() { _ = unix.Unmount(below, unix.MNT_DETACH) })
	readOnly := bind(shared, shared, "/ro")
	readOnly.ReadOnly = true
	flat := bind(shared, shared, "/flat")
	flat.NonRecursive = true
	writableBelow := readOnly
	writableBelow.Target, writableBelow.WritableBelow = "/below", true
	s.want(t, mounting(s.spec(`cat /srv/new/file /in /ro/file; touch /ro/x 2>&1 | grep -c Read-only; touch /ro/below/x 2>&1 | grep -c Read-only; echo x >/srv/new/below/mine; ls /flat/below /below/below; touch /below/below/more
		dd if=/dev/zero of=/srv/new/below/big bs=64k count=100 2>&1 | grep -o 'No space left.*'`),
		bind(shared, shared, "/srv/new"), bind(shared, filepath.Join(shared, "in"), "/in"), readOnly, flat, writableBelow),
		"hello\nhello\nhello\n1\n1\n/below/below:\nmine\n\n/flat/below:\nNo space left on device\n")

	for path, want := range map[string]string{"out": "does not allow", "etc": "does not allow", "etc/passwd": "does not allow", "../secret": "", "none": filepath.Join(shared, "none"), "file/x": "file/x"} {
		spec := mounting(s.spec("true"), bind(shared, shared+"/"+path, "/x"))
		_, err := s.e.Start(t.Context(), spec)
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("Start(a mount of %s) = %v, want code %s and %q", path, err, warden.CodeInvalid, want)
		}
		s.leftNothing(t, "Start(a mount of "+path+")", spec.TaskID)
	}
	if _, err := s.e.Start(t.Context(), mounting(s.spec("true"), bind(shared, filepath.Join(shared, "file"), "/tmp"))); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Start(a file mounted on a folder) = %v, want %s", err, warden.CodeInvalid)
	}
}

// testEmptyFolder checks that a volume with the driver's option bind gets the image's files only if
// its folder is empty, and only if the task itself may write there.
func testEmptyFolder(t *testing.T, s suite) {
	s.needsMounts(t)
	found, err := filepath.Glob("/usr/lib/*/perl-base/File")
	if err != nil || len(found) == 0 {
		t.Skip(needsPerl)
	}
	dir := publicDir(t)
	list := func(name string, mode os.FileMode) executor.Spec {
		folder := filepath.Join(dir, name)
		must(t, os.MkdirAll(folder, mode))
		must(t, os.Chmod(folder, mode))
		m := volume(name, found[0])
		m.DriverOptions = map[string]string{"type": "none", "o": "bind", "device": folder}
		m = m.Effective()
		m.Allowed = []string{dir}
		return mounting(s.spec("cd "+found[0]+"; ls Basename.pm 2>/dev/null && rm Basename.pm; true"), m)
	}
	s.want(t, list("open", 0o777), "Basename.pm\n")
	s.want(t, list("open", 0o777), "")
	if _, err := s.e.Start(t.Context(), list("closed", 0o755)); err == nil || !strings.Contains(err.Error(), "volume-nocopy") {
		t.Errorf("Start(an empty folder that only root may write to) = %v, want a refusal that names volume-nocopy", err)
	}
}

// testTmpfs checks that a tmpfs has the requested size, mode and owner, and counts towards the
// task's memory limit.
func testTmpfs(t *testing.T, s suite) {
	s.needsMounts(t)
	memory := func(target string, bytes int64, mode uint32) taskspec.Mount {
		return taskspec.Mount{Type: taskspec.MountTmpfs, Target: target, TmpfsBytes: bytes, TmpfsMode: mode}
	}
	s.want(t, mounting(s.spec(`stat -c %a /scratch /srv/a /tmp /dev/shm; touch /scratch/x /scratch/sub/x /tmp/x /dev/shm/x
		dd if=/dev/zero of=/scratch/big bs=64k count=100 2>&1 | grep -o 'No space left.*'; stat -c %s /scratch/big`),
		memory("/scratch", 1<<20, 0), memory("/scratch/sub", 0, 0), memory("/srv/a", 0, 0o750), memory("/tmp", 0, 0), memory("/dev/shm", 1<<20, 0)), "1777\n750\n1777\n1777\nNo space left on device\n1048576\n")
	// Secrets and configs are visible even if their targets are inside a tmpfs.
	spec := mounting(s.spec("cat /run/secrets/one /etc/new/app.conf; stat -c %a /run /etc/new; touch /run/x /etc/new/x"), memory("/run", 0, 0o755), memory("/etc/new", 0, 0o700))
	file, canary := secret("one")
	spec.Secrets, spec.Configs = []executor.SecretFile{file}, []executor.SecretFile{config("/etc/new/app.conf", "\nhello\n")}
	s.want(t, spec, canary+"\nhello\n755\n700\n")
	// An engine's own tmpfs stays if it holds a config, so both kinds need their owner.
	for i := range spec.Mounts {
		spec.Mounts[i].TmpfsUID, spec.Mounts[i].TmpfsGID, spec.Mounts[i].TmpfsMode = 1009, 1010, 0o755
	}
	spec.Mounts[0].Target = "/scratch"
	owned := mounting(s.spec("stat -c '%u %g %a' /scratch /etc/new"), spec.Mounts...)
	owned.Configs = []executor.SecretFile{config("/etc/new/app.conf", "hello")}
	s.want(t, owned, "1009 1010 755\n1009 1010 755\n")
	if !s.Memory {
		return
	}
	spec = mounting(s.spec(`dd if=/dev/zero of=/scratch/big bs=1M count=200`), memory("/scratch", 0, 0))
	spec.LimitMemoryBytes = 64 << 20
	if exit := wait(t, s.start(t, spec)); exit.Code == 0 {
		t.Errorf("a task with a limit of 64 MiB wrote 200 MiB to memory: %+v", exit)
	}
}

// testVolumeOwners checks that files in a volume keep their owners if the image has its own users,
// and that the working directory can be a mount point.
func testVolumeOwners(t *testing.T, s suite) {
	if !s.OwnFiles {
		t.Skip("programs of the host have no users of their own")
	}
	name := s.newVolume(t)
	image := func(script string, mounts ...taskspec.Mount) executor.Spec {
		spec := mounting(s.ordinary(s.Image, "/bin/sh", "-c", script), mounts...)
		spec.Container.Workdir = mounts[0].Target
		return spec
	}
	s.want(t, image(`pwd; stat -c '%u %g' . /var/tmp; echo x >file; perl -e 'chown 1000, 1001, "file" or die; chmod 0600, "file"; chmod 01777, "."; symlink "file", "link"'`, volume(name, "/var/tmp")), "/var/tmp\n0 0\n0 0\n")
	s.want(t, image(`stat -c '%u %g %a' . file; cat link; perl -e '$< = $> = 1000; exec "cat", "/data/file"'; perl -e '$< = $> = 1002; exec "cat", "/data/file"' 2>/dev/null || echo no`, volume(name, "/data")), "0 0 1777\n1000 1001 600\nx\nx\nno\n")
}

// Mounts runs only the mount cases of Run. It is meant for engines with other settings.
func Mounts(t *testing.T, e executor.Executor, h Host) {
	for _, test := range []func(*testing.T, suite){testVolumes, testMountOverSecrets, testVolumeFill, testVolumeOwners,
		testUnownedVolume, testBindMounts, testTmpfs, testSecretPaths, testSocket} {
		test(t, suite{Host: h, e: e})
	}
}
