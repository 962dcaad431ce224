package guest_test

import (
	"bytes"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"warden/internal/releases"
	"warden/test/guest"
	"warden/test/testcluster"
)

// sourceVar is an environment variable with the folder of the source, which TestInstall hides from
// the guest.
const sourceVar = "WARDEN_TEST_SOURCE"

// pack makes a package of the programs in bin and returns its path, which is in out.
func pack(t *testing.T, format, bin, out string, env ...string) string {
	t.Helper()
	testcluster.Long(t)
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("needs dpkg-deb: `make test-kernels` runs the test on Debian")
	}
	cmd := exec.Command("sh", "-c", "umask $UMASK; exec ../../dist/package.sh "+format+" "+bin+" "+out)
	cmd.Env = append(append(os.Environ(), "UMASK=022", "PACKAGE_COMPRESSION=1"), env...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	path, err := cmd.Output()
	if err != nil {
		t.Fatalf("package.sh: %v\n%s", err, stderr.Bytes())
	}
	return strings.TrimSpace(string(path))
}

// stubPrograms returns a folder with two small scripts under the names of the programs.
func stubPrograms(t *testing.T) string {
	bin := t.TempDir()
	for _, name := range []string{"warden", "wardenctl"} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\necho $0 \"$@\" | sed 's|.*/||'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return bin
}

// Packing the same programs of the same commit always gives the same bytes.
func TestPackageBytes(t *testing.T) {
	bin := stubPrograms(t)
	for _, format := range []string{"deb", "rpm", "tar.gz"} {
		command(t, "cmp", pack(t, format, bin, t.TempDir(), "TZ=UTC"),
			pack(t, format, bin, t.TempDir(), "UMASK=077", "TZ=Asia/Tokyo", "LC_ALL=C.UTF-8"))
	}
}

// rpm reads the package, and the package claims none of the system's folders: rpm refuses a folder
// that another package has with another mode.
func TestRPM(t *testing.T) {
	testcluster.Need(t, "rpm")
	file := pack(t, "rpm", stubPrograms(t), t.TempDir(), "ARCH=arm64")
	query := func(format string) string {
		return command(t, "rpm", "--dbpath", t.TempDir(), "--query", "--queryformat", format, "--package", file)
	}
	if got, want := query("%{ARCH} %{BUILDHOST} %{EVR}"), "aarch64 localhost 1:"+releases.Number; !strings.HasPrefix(got, want) {
		t.Errorf("the architecture, build host and version are %q, want %q", got, want)
	}
	files := query(`[%{FILEMODES:perms} %{FILEUSERNAME} %{FILENAMES}\n]`)
	if !strings.Contains(files, "-rwxr-xr-x root /usr/bin/warden\n") {
		t.Errorf("the package lacks the daemon:\n%s", files)
	}
	for line := range strings.Lines(files) {
		if !strings.Contains(line, "warden") {
			t.Errorf("the package claims %s", line)
		}
	}
}

// TestPackageVersion wants the release's number in the package's version, and wants apt to take the
// package for an upgrade of those that had only a date.
func TestPackageVersion(t *testing.T) {
	deb := pack(t, "deb", stubPrograms(t), t.TempDir())
	version := strings.TrimSpace(command(t, "dpkg-deb", "--field", deb, "Version"))
	if !strings.HasPrefix(version, "1:"+releases.Number) || strings.Contains(filepath.Base(deb), ":") {
		t.Errorf("%s has the version %s, want 1:%s, and no epoch in the file's name", deb, version, releases.Number)
	}
	command(t, "dpkg", "--compare-versions", version, "gt", "0.29991231.235959+28744471")
}

// dpkg calls dpkg with a database of its own, which knows the package alone: this machine's takes
// the guest minutes to read.
func dpkg(t *testing.T, args ...string) string {
	t.Helper()
	return command(t, append([]string{"dpkg", "--admindir=/run/dpkg", "--force-depends", "--no-triggers"}, args...)...)
}

const nodeKey = "/var/lib/warden/identity/node.key"

// TestInstall installs the package on a host without the source and does what a new user does.
func TestInstall(t *testing.T) {
	inGuest(t)
	command(t, "mount", "-t", "tmpfs", "none", os.Getenv(sourceVar))
	// with which images for containers keep packages from starting daemons
	command(t, "rm", "-f", "/usr/sbin/policy-rc.d")
	debs, err := filepath.Glob(guest.Shared + "/warden_*.deb")
	if err != nil || len(debs) != 1 {
		t.Fatalf("packages: %q, %v", debs, err)
	}
	command(t, "sh", "-c", "mkdir -p /run/dpkg/info /run/dpkg/updates && touch /run/dpkg/status")
	command(t, "touch", "/usr/local/bin/warden")
	if said := dpkg(t, "-i", debs[0]); !strings.Contains(said, "/usr/local hides this package") {
		t.Errorf("the package does not warn of the programs of `make install`:\n%s", said)
	}
	command(t, "rm", "/usr/local/bin/warden")
	command(t, "test", "-x", "/usr/lib/warden/unlock-tpm2")
	command(t, "ls", "/usr/share/warden/monitoring/alerts.yml", "/usr/lib/systemd/network/50-warden.network",
		"/usr/share/warden/examples/cluster.yml",
		"/usr/lib/NetworkManager/conf.d/50-warden.conf")
	if got := command(t, "systemctl", "is-enabled", "warden"); got != "enabled\n" {
		t.Errorf("the unit is %q, want enabled", got)
	}
	command(t, "systemctl", "start", "warden")
	awaitDaemon(t) // the socket exists before it has its group
	if got := command(t, "stat", "-c", "%U %G %a", "/run/warden/warden.sock"); got != "root warden 660\n" {
		t.Errorf("owner, group and mode of the socket = %q, want root warden 660", got)
	}
	command(t, "wardenctl", "swarm", "init", "--availability", "active", "--advertise-addr", "127.0.0.1:2377")
	command(t, "sh", "-c", "printf s3cret | wardenctl secret create db-password -")
	command(t, "wardenctl", "--timeout", "5m", "service", "create", "--detach=false", "--name", "db", "--secret", "db-password",
		"host", "sh", "-c", "ls /run/secrets; exec sleep 1000")
	awaitOutput(t, "| db-password", "service", "logs", "db")
	awaitOutput(t, "", "status")
	command(t, "wardenctl", "swarm", "leave", "--force")
	await(t, "the tasks have ended", func() bool { return len(supervisors(t)) == 0 })
}

// Removing the package ends all of Warden's processes. Even a purge leaves the node's keys.
func TestRemove(t *testing.T) {
	inGuest(t)
	command(t, "systemctl", "stop", "warden")
	command(t, "rm", "-r", "/var/lib/warden")
	command(t, "systemctl", "start", "warden")
	await(t, "the daemon answers", func() bool { return exec.Command("wardenctl", "version").Run() == nil })
	command(t, "wardenctl", "swarm", "init", "--availability", "active", "--advertise-addr", "127.0.0.1:2377")
	command(t, "wardenctl", "--timeout", "5m", "service", "create", "--detach=false", "--name", "last", "host", "sleep", "1000")
	command(t, "sh", "-c", "mkdir -p /etc/warden && echo WARDEN_LOG_LEVEL=info >/etc/warden/environment")
	dpkg(t, "-r", "warden")
	if left := supervisors(t); len(left) != 0 {
		t.Errorf("tasks run on after the removal: %v", left)
	}
	if out, err := exec.Command("systemctl", "is-active", "warden").CombinedOutput(); err == nil {
		t.Errorf("the daemon runs on after the removal: %s", out)
	}
	if said := dpkg(t, "-P", "warden"); !strings.Contains(said, "kept /var/lib/warden") {
		t.Errorf("the purge does not say what it keeps:\n%s", said)
	}
	if _, err := os.Stat(nodeKey); err != nil {
		t.Errorf("the purge took the node's key: %v", err)
	}
	if _, err := os.Stat("/etc/warden"); err == nil {
		t.Error("the purge left the settings")
	}
	if _, err := user.LookupGroup("warden"); err != nil {
		t.Errorf("the group is gone, whose files may be left: %v", err)
	}
}
