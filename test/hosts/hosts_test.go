package hosts

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// Environment variables.
const (
	packagesVar = "WARDEN_TEST_PACKAGES" // the folder that `make release` has filled
	hostVar     = "WARDEN_TEST_HOST"     // set only in a guest, to its name in hosts
)

// guestLimit is how long one guest may run on a busy machine.
const guestLimit = time.Hour

// A host is a guest, and the way in which its administrator handles the package.
type host struct {
	arch, format, kernelArg string

	// These scripts run in the guest, in a folder with new.FORMAT and old.deb.
	proof                    string // fails unless the host is what its name says
	install, upgrade, remove string
}

const (
	untar = "tar -xf new.tar.gz -C /usr/local; systemctl daemon-reload"
	// rpm does not know the packages that dpkg has installed. Its SELinux plugin runs scripts in a
	// domain that Debian's policy lacks.
	rpm = "rpm --nodeps --noplugins "
)

var hosts = map[string]host{
	"SELinux": {arch: "amd64", format: "rpm", kernelArg: "security=selinux enforcing=1",
		proof:   "getenforce | grep Enforcing",
		install: rpm + "--install new.rpm", upgrade: rpm + "--reinstall new.rpm", remove: rpm + "--erase warden"},
	"AppArmor": {arch: "amd64", format: "deb", kernelArg: "security=apparmor",
		proof:   "grep 'chronyd (enforce)' /sys/kernel/security/apparmor/profiles",
		install: "apt-get install -qq ./old.deb", upgrade: "apt-get install -qq ./new.deb", remove: "apt-get purge -qq warden"},
	"arm64": {arch: "arm64", format: "tar.gz",
		proof:   "uname -m | grep aarch64; getconf PAGESIZE | grep 16384",
		install: untar + "; groupadd --system warden; systemctl enable --now warden", upgrade: untar},
}

// released returns the path of the one file of `make release` that matches the pattern.
func released(t *testing.T, pattern string) string {
	t.Helper()
	if os.Getenv(packagesVar) == "" {
		t.Skip("`make hosts` runs it")
	}
	found, err := filepath.Glob(filepath.Join(os.Getenv(packagesVar), pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("Glob(%s) = %q, %v, want one file", pattern, found, err)
	}
	return found[0]
}

// shell runs a script with the arguments $1 and so on, and returns its output.
func shell(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", script, args, err, out)
	}
	return string(out)
}

// guestScript runs in each guest. TestPackage ends with the package's removal, so it leaves a copy
// of the programs for the later tests.
const guestScript = `uname -rm
./hosts.test -test.v -test.run '^(TestPackage|TestUpgrade)$' &&
WARDEN_TEST_RELEASE=` + keptPrograms + ` ./e2e.test -test.v -test.run '^TestCore$' && echo The guest has passed.
`

func TestHosts(t *testing.T) {
	for name, h := range hosts {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			job := t.TempDir()
			shell(t, `ln -s "$1" "$2"`, released(t, "warden_*_"+h.arch+"."+h.format), job+"/new."+h.format)
			if h.arch == "amd64" {
				shell(t, `ln -s "$1" "$2"`, testcluster.ReleasedPackage(t), job+"/old.deb")
			}
			shell(t, `GOARCH=$1 CGO_ENABLED=0 go test -c -vet=off -ldflags '-s -w' -o "$2" . ../e2e`, h.arch, job)
			if err := os.WriteFile(job+"/run", []byte("export "+hostVar+"="+name+"\n"+guestScript), 0o644); err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithTimeout(t.Context(), guestLimit)
			defer cancel()
			var console strings.Builder
			cmd := exec.CommandContext(ctx, "./boot.sh", h.arch, job, h.kernelArg)
			cmd.Stdout = io.MultiWriter(&console, t.Output())
			cmd.Stderr = cmd.Stdout
			cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
			cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
			if err := cmd.Run(); err != nil {
				t.Fatalf("boot.sh = %v (time limit: %v)", err, ctx.Err())
			}
			for _, want := range []string{"--- PASS: TestPackage ", "--- PASS: TestCore/Redis ", "The guest has passed."} {
				if !strings.Contains(console.String(), want) {
					t.Errorf("the guest did not print %q", want)
				}
			}
		})
	}
}
