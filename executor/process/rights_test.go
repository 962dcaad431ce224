package process

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
)

// missingRights names the rights that the process lacks, and the flags of `docker run` that grant
// them.
func TestMissingRights(t *testing.T) {
	const (
		all = "Name:\twarden\nCapEff:\t000001ffffffffff\nSeccomp:\t0\n"
		// the defaults of docker run
		docker  = "Name:\twarden\nCapEff:\t00000000a80425fb\nSeccomp:\t2\n"
		dropped = "CapEff:\t0000000000000000\nSeccomp:\t0\n"
		host    = "proc /proc proc rw,nosuid 0 0\n"
		masked  = host + "tmpfs /proc/acpi tmpfs ro 0 0\nproc /proc/bus proc ro 0 0\n"
	)
	for _, c := range []struct {
		name, status, mounts, lacks, flags string
	}{
		{"a host", all, host, "", ""},
		{"a container", docker, masked, "the capability SYS_ADMIN, system calls that a seccomp filter forbids, parts of /proc that are hidden",
			"--cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt systempaths=unconfined"},
		{"no capabilities", dropped, host, "the capability SYS_ADMIN, the capability SETUID, the capability SETGID, the capability CHOWN, the capability FOWNER, the capability KILL",
			"--cap-add SYS_ADMIN --cap-add SETUID --cap-add SETGID --cap-add CHOWN --cap-add FOWNER --cap-add KILL"},
		{"nothing known", "", "", "", ""},
	} {
		lacks, flags := missingRights(c.status, c.mounts)
		if got := strings.Join(lacks, ", "); got != c.lacks {
			t.Errorf("%s: lacks %q, want %q", c.name, got, c.lacks)
		}
		if got := strings.Join(flags, " "); got != c.flags {
			t.Errorf("%s: flags %q, want %q", c.name, got, c.flags)
		}
	}
}

// TestReportKeepsDenials checks that a permission error from the kernel is still recognized after a
// supervisor has reported it, and that no other error is mistaken for one.
func TestReportKeepsDenials(t *testing.T) {
	for err, want := range map[error]bool{
		warden.Recode(warden.CodeInternal, "mounting /proc", os.NewSyscallError("mount", unix.EPERM)): true,
		warden.Errorf(warden.CodeInternal, "mounting /proc", "no room"):                               false,
	} {
		got := reportOf(err).err()
		if errors.Is(got, fs.ErrPermission) != want || got.Error() != err.Error() || warden.CodeOf(got) != warden.CodeOf(err) {
			t.Errorf("reportOf(%v).err() = %v, is a denial: %v", err, got, !want)
		}
	}
}
