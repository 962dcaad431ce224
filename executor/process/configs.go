package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/mounts"
	"warden/tmpfsmount"
)

// Temporary mount points that are used while the task's root is built. configsHold holds the
// configs. hostHold holds the original contents of a read-only directory while open replaces it.
const (
	configsHold = "/.warden-configs"
	hostHold    = "/.warden-host"
)

// asJob returns the spec as a supervisor gets it. A secret outside warden.SecretsDir is mounted
// like a config, which this executor also keeps only on a tmpfs. Such secrets follow the configs.
func asJob(spec executor.Spec) (_ executor.Spec, secretsApart int) {
	together, apart := executor.SplitSecrets(spec.Secrets)
	spec.Secrets, spec.Configs = together, slices.Concat(spec.Configs, apart)
	return spec, len(apart)
}

// followLinks moves each secret that the image's symlinks lead into warden.SecretsDir from the
// job's configs to its secrets. That directory is read-only, so such a secret cannot be mounted on
// its own there. files and the result are ordered and named as receive returns them.
func (j *job) followLinks(image *os.File, files []tmpfsmount.File) []tmpfsmount.File {
	if len(j.Secrets) == 0 || j.SecretsApart == 0 {
		return files
	}
	root, covered := fmt.Sprintf("/proc/self/fd/%d", image.Fd()), mounts.TargetsOf(j.Mounts)
	if j.Container.IsStrict() {
		covered = append(covered, scratch...)
	}
	secrets, others := slices.Clone(files[:len(j.Secrets)]), files[len(j.Secrets):]
	headers, firstSecret := j.Configs, len(j.Configs)-j.SecretsApart
	var configs []tmpfsmount.File
	j.Configs = nil
	for n, f := range others {
		if f.Name = mounts.InSecretsDir(root, headers[n].Target, covered); f.Name != "" && n >= firstSecret {
			secrets, j.Secrets = append(secrets, f), append(j.Secrets, headers[n])
			j.SecretsApart--
			continue
		}
		f.Name = strconv.Itoa(len(configs))
		configs, j.Configs = append(configs, f), append(j.Configs, headers[n])
	}
	return append(secrets, configs...)
}

// configs mounts each file from configsHold at its target. The calling process must already have
// the task's root and mounts, so that symlinks resolve inside the task.
func (b *builder) configs(j initJob) {
	if len(j.Configs) == 0 {
		return
	}
	b.targets.Files = append(b.targets.Files, configsHold)
	for n, target := range j.Configs {
		if b.err == nil {
			isSecret := n >= len(j.Configs)-j.SecretsApart
			b.err = b.place(filepath.Join(configsHold, strconv.Itoa(n)), mounts.File{Target: target, IsSecret: isSecret, Edition: j.Container.Edition})
		}
	}
	if b.err == nil {
		b.do("removing the temporary mount of the configs", errors.Join(unix.Unmount(configsHold, unix.MNT_DETACH), os.Remove(configsHold)))
	}
}

// place bind-mounts source at the target of f, and creates the target if it is missing.
func (b *builder) place(source string, f mounts.File) error {
	point, err := b.targets.Point(f, b.unlock)
	if err != nil {
		return err
	}
	defer point.Close()
	return warden.Recode(warden.CodeInternal, "mounting "+f.Target, unix.Mount(source, fmt.Sprintf("/proc/self/fd/%d", point.Fd()), "", unix.MS_BIND, ""))
}

// unlock makes a read-only directory writable until close is called; see open.
func (b *builder) unlock(dir string) error {
	b.opened = append(b.opened, dir)
	return open(dir)
}

// target calls create to create the mount point path if it is missing. If the parent directory is
// read-only, target replaces it with a writable copy (see open), which stays writable until close
// is called.
func (b *builder) target(path string, create func(string) error) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	err := create(path)
	if errors.Is(err, unix.EROFS) {
		if err = b.unlock(existing(path)); err == nil {
			err = create(path)
		}
	}
	return err
}

// close makes the directories that target made writable read-only again.
func (b *builder) close() {
	for _, dir := range b.opened {
		b.readOnly(dir, 0)
	}
}

// touch creates an empty file as a mount point, along with its parent directories.
func touch(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// existing returns the deepest parent directory of path that exists.
func existing(path string) string {
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil || dir == "/" {
			return dir
		}
	}
}

// open makes a read-only directory writable by covering it with a tmpfs that has the same entries.
// Symlinks are copied, and files and subdirectories are bind-mounted.
func open(dir string) error {
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(hostHold, 0o700); err != nil {
		return err
	}
	if err := unix.Mount(dir, hostHold, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}
	if err := unix.Mount("warden", dir, "tmpfs", hardened, fmt.Sprintf("mode=%o,size=%d,nr_inodes=%d", info.Mode().Perm(), rootBytesMax, TmpFilesMax)); err != nil {
		return err
	}
	entries, err := os.ReadDir(hostHold)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := again(filepath.Join(hostHold, e.Name()), filepath.Join(dir, e.Name()), e); err != nil {
			return err
		}
	}
	return errors.Join(unix.Unmount(hostHold, unix.MNT_DETACH), os.Remove(hostHold))
}

// again makes the directory entry e, which is at the path from, also appear at the path to.
func again(from, to string, e fs.DirEntry) error {
	if e.Type()&fs.ModeSymlink != 0 {
		target, err := os.Readlink(from)
		return errors.Join(err, os.Symlink(target, to))
	}
	make := touch
	if e.IsDir() {
		make = func(path string) error { return os.Mkdir(path, 0o755) }
	}
	if err := make(to); err != nil {
		return err
	}
	return unix.Mount(from, to, "", unix.MS_BIND|unix.MS_REC, "")
}
