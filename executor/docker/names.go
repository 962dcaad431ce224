package docker

import (
	"errors"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/etcfile"
	"warden/taskspec"
)

// skipsEngineNetwork reports whether the container is created with NetworkDisabled. The engine then
// gives it an empty network namespace, but skips the setup of the network "none", which is a large
// part of a start. Without that setup the daemon must write the files of writeNames, so the image's
// /etc must be writable.
func skipsEngineNetwork(spec executor.Spec) bool {
	return spec.Network == taskspec.NetworkOwn && !spec.Container.IsStrict() && !spec.Container.ReadOnly && !isMounted(spec, "/etc")
}

// engineHosts holds the lines with which an engine begins /etc/hosts.
const engineHosts = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::0\tip6-localnet\n" +
	"ff00::0\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n"

// writeNames writes the container's /etc/hostname, /etc/hosts and /etc/resolv.conf, unless the
// engine provides them. It must run before attach, so that it cannot write to the task's mounts.
func (g *gateConn) writeNames(spec executor.Spec, hostname string) error {
	if !skipsEngineNetwork(spec) {
		return nil
	}
	const op = "writing the task's host name and DNS settings"
	o, err := g.owner()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	uid, _ := o.uids.host(0)
	gid, _ := o.gids.host(0)
	files := map[string][]byte{
		"/etc/hostname":    []byte(hostname + "\n"),
		"/etc/hosts":       etcfile.Hosts([]byte(engineHosts), hostname, nil, spec.Container.HostsOn(executor.Loopback)),
		"/etc/resolv.conf": etcfile.ResolvConf(etcfile.Read("/etc/resolv.conf"), true, spec.Container),
	}
	return warden.Recode(warden.CodeInternal, op, g.inside(func() (err error) {
		// The engine replaces a symlink at /etc with a directory. No program of the image runs yet.
		if etc, err := os.Lstat("/etc"); err != nil || !etc.IsDir() {
			return errors.Join(errors.New("/etc is not a directory"), err)
		}
		for path, data := range files {
			err = errors.Join(err, replaceFile(path, data, int(uid), int(gid)))
		}
		return err
	}))
}

// replaceFile puts a new file at path, unless something is mounted there. It never opens the
// image's own file, which could be a symlink or a device.
func replaceFile(path string, data []byte, uid, gid int) error {
	if err := os.Remove(path); errors.Is(err, unix.EBUSY) {
		return nil
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Chown(uid, gid), f.Chmod(0o644), f.Close())
}
