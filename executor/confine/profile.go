package confine

import (
	"encoding/json"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
)

// From the number sharedCallsFirst on, all architectures have the same system calls.
// sharedCallNames holds their names in the order of their numbers, up to seccomp.NewestCall.
const (
	sharedCallsFirst = 424
	sharedCallNames  = `
	pidfd_send_signal io_uring_setup io_uring_enter io_uring_register open_tree move_mount fsopen
	fsconfig fsmount fspick pidfd_open clone3 close_range openat2 pidfd_getfd faccessat2
	process_madvise epoll_pwait2 mount_setattr quotactl_fd landlock_create_ruleset landlock_add_rule
	landlock_restrict_self memfd_secret process_mrelease futex_waitv set_mempolicy_home_node
	cachestat fchmodat2 map_shadow_stack futex_wake futex_wait futex_requeue statmount listmount
	lsm_get_self_attr lsm_set_self_attr lsm_list_modules mseal setxattrat getxattrat listxattrat
	removexattrat open_tree_attr file_getattr file_setattr`
)

// The filter leaves these system calls and socket families to the kernel, but Docker's own profile
// (seccomp/default.json in moby/profiles) denies them. SetuidProfile replaces that profile, and
// therefore denies them too.
var (
	engineDenied         = []string{"sysfs", "ustat", "lsm_get_self_attr", "lsm_set_self_attr", "lsm_list_modules", "file_getattr", "file_setattr"}
	engineDeniedFamilies = []uint32{unix.AF_DECnet, unix.AF_ECONET, unix.AF_ATMSVC, unix.AF_IRDA, unix.AF_WANPIPE, unix.AF_ISDN, unix.AF_CAIF}
)

// profileRule is an entry of "syscalls" in a seccomp profile of the Docker Engine.
type profileRule struct {
	Names    []string          `json:"names"`
	Action   string            `json:"action"`
	ErrnoRet unix.Errno        `json:"errnoRet,omitempty"`
	Args     []profileArgument `json:"args,omitempty"`
}

type profileArgument struct {
	Index int    `json:"index"`
	Op    string `json:"op"`
	Mask  uint32 `json:"value"`
	Value uint32 `json:"valueTwo"`
}

// SetuidProfile returns the filter of ApplyForSetuid as a seccomp profile for a Docker Engine.
// capabilities is the container's bounding set as a bit mask.
//
// A container's own processes lack the capability to install a filter without no_new_privs, so the
// engine has to install it. The profile lists what is allowed. A call whose name the engine does
// not know therefore stays denied.
func SetuidProfile(capabilities uint64) string {
	const allow, refuse = "SCMP_ACT_ALLOW", "SCMP_ACT_ERRNO"
	all, entries := rules(capabilities, true), []profileRule{{Action: allow}}
	for _, family := range engineDeniedFamilies {
		all = append(all, seccomp.Rule{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(family)}, Errno: unix.EPERM})
	}
	for call, name := range callNames() {
		if name == "" || name == "-" || slices.Contains(engineDenied, name) {
			continue
		}
		for _, r := range disjoint(all, uint32(call)) {
			entry := profileRule{Names: []string{name}, Action: allow}
			for i, b := range r.Args {
				if b.Mask != 0 {
					entry.Args = append(entry.Args, profileArgument{i, "SCMP_CMP_MASKED_EQ", b.Mask, b.Value})
				}
			}
			switch {
			case r.Errno == unix.EPERM: // the profile's default
			case r.Errno != 0:
				entry.Action, entry.ErrnoRet = refuse, r.Errno
				entries = append(entries, entry)
			case entry.Args != nil:
				entries = append(entries, entry)
			default:
				entries[0].Names = append(entries[0].Names, name)
			}
		}
	}
	// For the architectures that a profile names, runc fails newer calls with ENOSYS. Marshal
	// cannot fail for these types.
	profile, _ := json.Marshal(map[string]any{"defaultAction": refuse, "architectures": []string{profileArch}, "syscalls": entries})
	return string(profile)
}

// callNames returns the name of each system call at the index of its number.
func callNames() []string {
	names := make([]string, sharedCallsFirst)
	copy(names, strings.Fields(archCallNames))
	return append(names, strings.Fields(sharedCallNames)...)
}

// disjoint returns rules that decide about call as the ordered rules do, and of which exactly one
// matches any arguments. The rules of a profile have no order, so they must not overlap.
func disjoint(ordered []seccomp.Rule, call uint32) (decided []seccomp.Rule) {
	open := []seccomp.Args{{}}
	for _, r := range ordered {
		if r.Call != call {
			continue
		}
		var rest []seccomp.Args
		for _, a := range open {
			inside, overlaps, outside := split(a, r.Args)
			if overlaps {
				decided = append(decided, seccomp.Rule{Call: call, Args: inside, Errno: r.Errno})
			}
			rest = append(rest, outside...)
		}
		open = rest
	}
	for _, a := range open {
		decided = append(decided, seccomp.Rule{Call: call, Args: a})
	}
	return decided
}

// split divides the values that a matches into those that by matches too, and all others.
func split(a, by seccomp.Args) (inside seccomp.Args, overlaps bool, outside []seccomp.Args) {
	for i := range a {
		if (a[i].Value^by[i].Value)&a[i].Mask&by[i].Mask != 0 {
			return seccomp.Args{}, false, []seccomp.Args{a}
		}
	}
	for i := range a {
		for bit := uint32(1 << 31); bit != 0; bit >>= 1 {
			if by[i].Mask&^a[i].Mask&bit == 0 {
				continue
			}
			a[i].Mask |= bit
			other := a
			other[i].Value |= ^by[i].Value & bit
			outside = append(outside, other)
			a[i].Value |= by[i].Value & bit
		}
	}
	return a, true, outside
}
