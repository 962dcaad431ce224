package plane

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/privilege"
	"warden/internal/sandbox"
	"warden/internal/thread"
)

// checkPrivileges checks that a running network process has dropped what it does not use.
func checkPrivileges(t *testing.T, process int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process))
	for _, want := range []string{"\nNoNewPrivs:\t1\n", "\nSeccomp:\t2\n"} {
		if !strings.Contains(string(status), want) {
			t.Errorf("status of the network process = %s, %v; want %q", status, err, want)
		}
	}
	for c := range unix.CAP_LAST_CAP + 1 {
		if privilege.Droppable() && hasCapability(process, c) && !slices.Contains(capabilities, c) {
			t.Errorf("the network process has kept the capability %d", c)
		}
	}
}

func TestSurveyFindsKeptPrivileges(t *testing.T) {
	rc := surveyed(t)
	rc.privileged = os.NewSyscallError("capset", unix.EACCES)
	// With Outlives, the child starts from the caller's thread, and inherits its bounding set.
	kind := *sandbox.DNS
	kind.Outlives = true
	dns := &sandbox.Program{Kind: &kind}
	dns.Main(nil)
	run := func() error {
		child, err := dns.Start(sandbox.Options{})
		if err == nil {
			_ = child.Stop()
		}
		return err
	}
	isFound := func(text, hint string) bool {
		return slices.ContainsFunc(rc.surveyRound(t.Context(), &survey{}), func(f *api.NetworkFinding) bool {
			return f.Class == api.FindingUnprotected && strings.Contains(f.Text, text) && strings.Contains(f.Hint, hint)
		})
	}
	if !isFound("the network process keeps privileges", "capset") {
		t.Error("surveyRound() lacks the privileges of the network process")
	}
	const unconfined = "the DNS server is not fully confined: entering an empty root"
	err := thread.Run(func() error {
		return errors.Join(unix.Prctl(unix.PR_CAPBSET_DROP, unix.CAP_SYS_CHROOT, 0, 0, 0), run())
	})
	if err != nil || !isFound(unconfined, "SYS_CHROOT") {
		t.Errorf("without SYS_CHROOT, Start() = %v; want a child, and a finding whose hint names the capability", err)
	}
	if err := run(); err != nil || isFound(unconfined, "") {
		t.Errorf("with SYS_CHROOT, Start() = %v; want a child, and no finding", err)
	}
}
