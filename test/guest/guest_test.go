package guest_test

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/executor/conformance"
	"warden/test/guest"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// How long a guest may take on a machine that is busy with other tests: one of the tier, and one
// that runs everything.
const (
	someTime = 30 * time.Minute
	allTime  = 2 * time.Hour
)

// folder builds what guests with a kernel of their own run.
func folder(t *testing.T) string {
	t.Helper()
	testcluster.Long(t)
	if why := guest.Missing(); why != "" {
		t.Skip(why)
	}
	dir := t.TempDir()
	build(t, dir, programs{"boot": "test/guest/boot", "helper": "executor/process/helper", "process.test": "executor/process", "guest.test": "test/guest"})
	return dir
}

// programs are packages by the names of the programs that are made of them: NAME.test has the tests
// of a package.
type programs map[string]string

func build(t *testing.T, dir string, all programs) {
	t.Helper()
	for name, pkg := range all {
		args := []string{"build"}
		if strings.HasSuffix(name, ".test") {
			args = []string{"test", "-c", "-vet=off"}
		}
		cmd := exec.Command("go", append(args, "-trimpath", "-ldflags", "-s -w", "-o", filepath.Join(dir, name), "warden/"+pkg)...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("building %s: %v\n%s", name, err, out)
		}
	}
}

// run runs a guest's jobs, each as a subtest, and shows all that the guest said where one fails.
func run(t *testing.T, dir string, limit time.Duration, g guest.Guest) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	failed, console, err := g.Run(ctx, dir)
	for _, job := range g.Jobs {
		t.Run(job.Name, func(t *testing.T) {
			out, rerr := os.ReadFile(filepath.Join(dir, job.Name+".out"))
			switch {
			case errors.Is(rerr, fs.ErrNotExist):
				t.Error("it did not begin")
			case rerr != nil:
				t.Error(rerr)
			case failed[job.Name] != "" || err != nil:
				t.Errorf("%s\n%s", failed[job.Name], out)
			case !strings.Contains(string(out), "--- PASS") || strings.Contains(string(out), "--- SKIP"):
				t.Errorf("not all of it ran:\n%s", out)
			default:
				t.Logf("%s", out)
			}
		})
	}
	if err != nil {
		t.Errorf("Run() = %v", err)
	}
	if t.Failed() {
		journal, _ := os.ReadFile(filepath.Join(dir, "journal"))
		t.Logf("log of the guest's console:\n%s", console)
		t.Logf("log of the guest's systemd:\n%s", journal)
	}
}

// tests is a job that runs tests of a binary which folder has built.
func tests(name, binary, pattern string, env ...string) guest.Job {
	return guest.Job{Name: name, Args: []string{filepath.Join(guest.Shared, binary), "-test.v", "-test.timeout=2h", "-test.run=" + pattern},
		Env: append(env, "WARDEN_TEST_HELPER="+filepath.Join(guest.Shared, "helper"))}
}

// TestSystemd: under systemd 252 and cgroup v2, on a host without the source, the Debian package
// installs a daemon that works. Its unit runs, is restarted, killed and stopped while tasks go on,
// and tasks have their limits. The package can be removed.
func TestSystemd(t *testing.T) {
	dir := folder(t)
	pack(t, "deb", testcluster.Bin(t), dir)
	source, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	run(t, dir, someTime, guest.Guest{Systemd: true, Jobs: []guest.Job{
		tests("install", "guest.test", "^TestInstall$", sourceVar+"="+source),
		tests("unit", "guest.test", "^TestUnit$"),
		tests("limits", "process.test", "^TestConformanceHelper$/^(LogsByPath|LimitsVisible|MemoryLimit|Usage|UsageNetwork)$"),
		tests("remove", "guest.test", "^TestRemove$"),
	}})
}

// withImages has a job find images, and room for its temporary files, on an ext4 in the guest's
// memory: this kernel maps no ids of a tmpfs, as images need it. The disk is not below /run, all of
// which tests search for secrets, again and again.
func withImages(t *testing.T, dir string, job guest.Job) guest.Job {
	t.Helper()
	images := conformance.NewImages(t)
	layers := ""
	for _, name := range []string{"debian", "nginx", "redis"} {
		img, err := images.Get(name)
		if err != nil {
			t.Fatal(err)
		}
		layers = filepath.Dir(img.Layers[0])
	}
	disk := filepath.Join(dir, "disk")
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", "-O", "^has_journal", "-d", layers, disk, "600M").CombinedOutput(); err != nil {
		t.Fatalf("mkfs.ext4: %v %s", err, out)
	}
	const script = `set -e; mount -t tmpfs disk /mnt; cp --sparse=always ` + guest.Shared + `/disk /mnt/disk; rm ` + guest.Shared + `/disk
		mkdir /mnt/files; mount -o loop,discard /mnt/disk /mnt/files; TMPDIR=/mnt/files ` + conformance.ImagesVar + `=/mnt/files exec "$@"`
	job.Args = append([]string{"/bin/sh", "-c", script, "sh"}, job.Args...)
	return job
}

// elsewhere are the tests that say nothing new here. Conformance is tried with the program that
// releases have, and what draws ids or splits lines is slow on any kernel of this kind. With the
// means of an old kernel, tasks have no mounts. The larger images find no room in a guest.
const elsewhere = `^TestConformance$|^TestClaimIDs$|^TestCopySplits$|^TestConformanceOldKernel$/^(Volumes|Usage)$|` +
	`^TestPrograms$/^(postgres|mariadb|rabbitmq)$`

// TestAll runs the tests of the process executor on cgroup v2, with systemd and without: `make
// guest`. It takes long, so both guests run at once. The guest without systemd also tests the
// cgroup of the tunnel process.
func TestAll(t *testing.T) {
	pattern := os.Getenv("WARDEN_GUEST_RUN")
	if pattern == "" {
		t.Skip("`make guest` runs it")
	}
	for name, systemd := range map[string]bool{"systemd": true, "plain": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := folder(t)
			all := tests("process", "process.test", pattern)
			all.Args = append(all.Args, "-test.skip="+elsewhere)
			jobs := []guest.Job{withImages(t, dir, all)}
			if !systemd {
				build(t, dir, programs{"tunnel.test": "network/tunnel"})
				jobs = append([]guest.Job{tests("tunnel", "tunnel.test", "^TestGroup$")}, jobs...)
			}
			run(t, dir, allTime, guest.Guest{Systemd: systemd, Jobs: jobs})
		})
	}
}
