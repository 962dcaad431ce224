package confine

import (
	"encoding/json"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"warden/internal/seccomp"
)

func matches(a seccomp.Args, values [3]uint32) bool {
	return values[0]&a[0].Mask == a[0].Value && values[1]&a[1].Mask == a[1].Value && values[2]&a[2].Mask == a[2].Value
}

// verdict returns the errno with which the ordered rules answer a call.
func verdict(ordered []seccomp.Rule, call uint32, values [3]uint32) unix.Errno {
	for _, r := range ordered {
		if r.Call == call && matches(r.Args, values) {
			return r.Errno
		}
	}
	return 0
}

// TestClockStaysProtected checks that a task that could set the node's clock gets no call for it.
func TestClockStaysProtected(t *testing.T) {
	for _, call := range []uint32{unix.SYS_ADJTIMEX, unix.SYS_CLOCK_ADJTIME, unix.SYS_CLOCK_SETTIME, unix.SYS_SETTIMEOFDAY} {
		if got := verdict(rules(^uint64(0), false), call, [3]uint32{}); got != unix.EPERM {
			t.Errorf("call %d with all capabilities = %d, want EPERM", call, got)
		}
	}
}

func TestCallNames(t *testing.T) {
	names := callNames()
	if len(names) != seccomp.NewestCall+1 {
		t.Errorf("callNames() ends with call %d, want %d", len(names)-1, seccomp.NewestCall)
	}
	for name, call := range map[string]int{"read": unix.SYS_READ, "ptrace": unix.SYS_PTRACE, "newfstatat": unix.SYS_NEWFSTATAT, "rseq": unix.SYS_RSEQ,
		"clone3": unix.SYS_CLONE3, "open_tree_attr": openTreeAttr} {
		if names[call] != name {
			t.Errorf("callNames()[%d] = %q, want %q", call, names[call], name)
		}
	}
}

// TestProfileEqualsFilter checks that an engine's profile gives each call the filter's answer, and
// that no two of its entries match the same call.
func TestProfileEqualsFilter(t *testing.T) {
	const capabilities = 1 << unix.CAP_SYS_CHROOT
	var profile struct{ Syscalls []profileRule }
	if err := json.Unmarshal([]byte(SetuidProfile(capabilities)), &profile); err != nil {
		t.Fatal(err)
	}
	ordered, notable := rules(capabilities, true), []uint32{unix.CLONE_NEWUSER, unix.AF_ISDN, unix.AF_CAIF}
	for _, r := range ordered {
		notable = append(notable, r.Args[0].Value, r.Args[1].Value, r.Args[2].Value)
	}
	slices.Sort(notable)
	notable = slices.Compact(notable)
	check := func(t rapid.TB, call int, name string, values [3]uint32) {
		var got []unix.Errno
		for _, entry := range profile.Syscalls {
			differs := func(a profileArgument) bool { return values[a.Index]&a.Mask != a.Value }
			if slices.Contains(entry.Names, name) && !slices.ContainsFunc(entry.Args, differs) {
				got = append(got, entry.ErrnoRet)
			}
		}
		if got == nil {
			got = []unix.Errno{unix.EPERM}
		}
		want := verdict(ordered, uint32(call), values)
		if slices.Contains(engineDenied, name) || name == "socket" && slices.Contains(engineDeniedFamilies, values[0]) {
			want = unix.EPERM
		}
		if len(got) != 1 || got[0] != want {
			t.Fatalf("%s(%#x) = %d, want %d", name, values, got, want)
		}
	}
	names := callNames()
	for call, name := range names {
		if name != "" && name != "-" {
			check(t, call, name, [3]uint32{})
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		flipped := uint32(uint64(1) << rapid.IntRange(0, 32).Draw(t, "bit")) // bit 32 flips nothing
		other := rapid.Uint32().Draw(t, "other")
		for _, call := range []int{unix.SYS_CLONE, unix.SYS_IOCTL, unix.SYS_SOCKET, unix.SYS_PERSONALITY, unix.SYS_CLOCK_ADJTIME, unix.SYS_GETPGID} {
			for _, v := range notable {
				for _, values := range [][3]uint32{{v, v, other}, {v ^ flipped, v ^ flipped, other}, {unix.AF_NETLINK, other, v}, {unix.AF_NETLINK, other, v ^ flipped}} {
					check(t, call, names[call], values)
				}
			}
		}
	})
}
