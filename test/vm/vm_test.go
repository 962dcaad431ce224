package vm

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { bed.Main(); leaktest.Main(m) }

// Debian's packages with the kernels.
const (
	linux61  = "linux-image-amd64"
	linux612 = "linux-image-6.12-amd64"
)

// Environment variables.
const (
	longVar     = "WARDEN_VM_LONG"      // `make vm` sets it, for TestLong and for the long story
	rpFilterVar = "WARDEN_VM_RP_FILTER" // only guests have it: the rp_filter of the story's hosts
	policyVar   = "WARDEN_VM_POLICY"    // only the guest of TestSELinux has it: the policy's file
)

// guestLimit is how long one guest may run on a machine that is busy with other tests.
const guestLimit = 50 * time.Minute

// TestStockKernel runs the README's example and the short story on Linux 6.1.
func TestStockKernel(t *testing.T) {
	boot(t, linux61, rpFilterVar+"=2")
}

// TestLong runs the README's example and the long story on each kernel, with each rp_filter.
func TestLong(t *testing.T) {
	if os.Getenv(longVar) == "" {
		t.Skip("`make vm` runs it")
	}
	for _, kernel := range []string{linux61, linux612} {
		for _, filter := range []string{"0", "1", "2"} {
			t.Run(fmt.Sprintf("%s,rp_filter=%s", kernel, filter), func(t *testing.T) {
				t.Parallel()
				boot(t, kernel, rpFilterVar+"="+filter, longVar+"=1")
			})
		}
	}
}

// boot runs the README's example and the stories in a guest with these variables.
func boot(t *testing.T, kernel string, env ...string) {
	t.Helper()
	g := newGuest(t, kernel)
	build(t, "test", "-c", "-vet=off", "-o", g.programs+"/readme.test", "warden")
	build(t, "test", "-c", "-vet=off", "-o", g.programs+"/ipv6.test", "warden/test/ipv6")
	build(t, "build", "-o", g.programs+"/echo", "warden/test/bed/echo")
	env = append(env, bed.EchoVar+"="+g.programs+"/echo", g.addTPM())
	g.run(env, "TestFirstScreen", "TestUnderAppArmor", "TestThreeNodes", "TestShares", "TestOnlyIPv6", "TestUnitsWithATPM")
}

// addTPM gives the guest a TPM, and the files for TestUnitsWithATPM of test/guest. It returns the
// variable that names their folder.
func (g *guest) addTPM() string {
	t := g.t
	t.Helper()
	testcluster.Need(t, "swtpm")
	g.tpm = "yes"
	build(t, "test", "-c", "-vet=off", "-o", g.programs+"/guest.test", "warden/test/guest")
	build(t, "build", "-o", g.programs+"/boot", "warden/test/guest/boot")
	shell(t, `dpkg-deb --raw-extract "$(PACKAGE_COMPRESSION=0 ../../dist/package.sh deb "$1" "$2")" "$2/package"`, testcluster.Bin(t), g.programs)
	return "WARDEN_VM_FILES=" + g.programs
}

// guest is a virtual machine that has not booted yet.
type guest struct {
	t            *testing.T
	root, kernel string // the folders of the repository and of the kernel
	programs     string // the folder of the test binaries, whose names end in .test
	arguments    string // further arguments for the kernel
	tpm          string // WARDEN_VM_TPM of vm.sh
}

// newGuest returns a guest that has the tests of this package.
func newGuest(t *testing.T, kernel string) *guest {
	t.Helper()
	testcluster.Root(t)
	testcluster.Long(t)
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	kernel = filepath.Join(root, "bin/kernels", kernel)
	if _, err := os.Stat(kernel); err != nil {
		t.Skipf("needs a stock kernel, which `make setup-vm` gets: %v", err)
	}
	g := &guest{t: t, root: root, kernel: kernel, programs: t.TempDir()}
	build(t, "test", "-c", "-vet=off", "-o", g.programs+"/story.test", "warden/test/vm")
	return g
}

// run boots the guest, and runs the tests there with these variables. Each test must pass.
func (g *guest) run(env []string, tests ...string) {
	t := g.t
	t.Helper()
	env = append(env, "WARDEN_TEST_BIN="+testcluster.Bin(t))
	flags := fmt.Sprintf("-test.v -test.short=%t -test.run '^(%s)$'", !slices.Contains(env, longVar+"=1"), strings.Join(tests, "|"))
	script := `uname -r; for tests in "$0"/*.test; do "$tests" ` + flags + ` || exit; done`

	ctx, cancel := context.WithTimeout(t.Context(), guestLimit)
	defer cancel()
	argv := append([]string{filepath.Join(g.root, "test/vm/vm.sh"), g.kernel, "env"}, env...)
	cmd := testcluster.Emulator(ctx, append(argv, "sh", "-c", script, g.programs)...)
	cmd.Dir, cmd.Env = g.root, append(os.Environ(), "WARDEN_VM_APPEND="+g.arguments, "WARDEN_VM_TPM="+g.tpm)
	cmd.SysProcAttr.Pdeathsig = syscall.SIGTERM
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	began := time.Now()
	out, err := cmd.CombinedOutput()
	t.Logf("log of the guest:\n%s", out)
	// After a timeout, these times tell a guest that hangs from one that got too little time.
	if state := cmd.ProcessState; state != nil {
		used := state.UserTime() + state.SystemTime()
		t.Logf("the guest used %s of processor time in %s", used.Round(time.Second), time.Since(began).Round(time.Second))
	}
	if err != nil {
		t.Fatalf("vm.sh = %v (time limit: %v)", err, ctx.Err())
	}
	for _, name := range tests {
		if !strings.Contains(string(out), "--- PASS: "+name) {
			t.Errorf("%s did not pass in the guest", name)
		}
	}
}

// build runs the go command without cgo, which also leaves out the race detector.
func build(t *testing.T, verb string, args ...string) {
	t.Helper()
	cmd := exec.Command("go", append([]string{verb, "-trimpath", "-ldflags", "-s -w"}, args...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s %s: %v\n%s", verb, strings.Join(args, " "), err, out)
	}
}
