// Package seccomp compiles rules to a filter of system calls, and installs it. Its callers choose
// the rules. A filter cannot be removed, and child processes inherit it. Reference: seccomp(2).
package seccomp

import (
	"fmt"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// NewestCall is the highest system call number that the deny lists were checked against (Linux
// 6.17). Calls with a higher number fail with ENOSYS.
const NewestCall = 469

// Bits matches an argument whose lower 32 bits, limited to Mask, equal Value. Use it only for
// arguments whose upper bits the kernel ignores. The zero value matches any argument.
type Bits struct{ Mask, Value uint32 }

// Is matches one value.
func Is(value uint32) Bits { return Bits{^uint32(0), value} }

// Args matches the first four arguments of a system call.
type Args [4]Bits

// A Rule decides about the system calls that it matches. An Errno of 0 allows the call.
type Rule struct {
	Call  uint32
	Args  Args
	Errno unix.Errno
}

// Allow returns rules that allow the calls with any arguments.
func Allow(calls ...uint32) []Rule { return Deny(0, calls...) }

// Deny returns rules that make the calls fail with errno.
func Deny(errno unix.Errno, calls ...uint32) []Rule {
	rules := make([]Rule, len(calls))
	for i, call := range calls {
		rules[i] = Rule{Call: call, Errno: errno}
	}
	return rules
}

// Install sets no_new_privs and a filter on all threads of this process. The first rule that
// matches a call decides. A call without a rule fails with otherwise, or is allowed if that is 0.
func Install(rules []Rule, otherwise unix.Errno) error {
	// no_new_privs belongs to a thread, and the thread that installs the filter needs it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return InstallPrivileged(rules, otherwise)
}

// InstallPrivileged is like Install, but does not set no_new_privs. The kernel demands the
// capability SYS_ADMIN for that.
func InstallPrivileged(rules []Rule, otherwise unix.Errno) error {
	filter := program(rules, otherwise)
	prog := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	thread, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC,
		uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return errno
	}
	if thread != 0 {
		return fmt.Errorf("thread %d has a filter of its own", thread)
	}
	return nil
}

func verdict(errno unix.Errno) uint32 {
	if errno == 0 {
		return unix.SECCOMP_RET_ALLOW
	}
	return unix.SECCOMP_RET_ERRNO | uint32(errno)
}

// program compiles rules to a seccomp filter. The filter kills a process that uses the system calls
// of another architecture. Unknown calls fail with ENOSYS, so that libraries fall back to older
// calls.
func program(rules []Rule, otherwise unix.Errno) []unix.SockFilter {
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		and   = unix.BPF_ALU | unix.BPF_AND | unix.BPF_K
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		above = unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K
		set   = unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K
		ret   = unix.BPF_RET | unix.BPF_K
		nr    = 0 // offsets in struct seccomp_data
		arch  = 4
		args  = 16
	)
	var p []unix.SockFilter
	add := func(code uint16, k uint32, jt, jf uint8) {
		p = append(p, unix.SockFilter{Code: code, K: k, Jt: jt, Jf: jf})
	}

	add(load, arch, 0, 0)
	add(equal, auditArch, 1, 0)
	add(ret, unix.SECCOMP_RET_KILL_PROCESS, 0, 0)
	add(load, nr, 0, 0)
	// x32 system calls report the same architecture as x86-64 and differ only in this bit.
	if foreignCallBit != 0 {
		add(set, foreignCallBit, 0, 1)
		add(ret, unix.SECCOMP_RET_KILL_PROCESS, 0, 0)
	}
	add(above, NewestCall, 0, 1)
	add(ret, verdict(unix.ENOSYS), 0, 0)
	for _, r := range rules {
		tests := []int{len(p)} // the instructions that skip the verdict if the rule does not match
		add(equal, r.Call, 0, 0)
		for i, b := range r.Args {
			if b.Mask != 0 {
				add(load, uint32(args+8*i), 0, 0)
				add(and, b.Mask, 0, 0)
				tests = append(tests, len(p))
				add(equal, b.Value, 0, 0)
			}
		}
		add(ret, verdict(r.Errno), 0, 0)
		for _, at := range tests {
			p[at].Jf = uint8(len(p) - at - 1)
		}
		if len(tests) > 1 {
			add(load, nr, 0, 0)
		}
	}
	add(ret, verdict(otherwise), 0, 0)
	return p
}
