package sandbox

import (
	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
)

// A Kind describes the confinement of one kind of child.
type Kind struct {
	Verb string // the argument that makes the program run as this child
	Name string // in messages, after "the process of"
	User int    // the uid and gid

	// formerUser is the uid and gid that release 0.4 used, or 0. Some containers map only this ID,
	// so the child uses it if User is not mapped.
	formerUser int

	// HostNetwork leaves the child in its parent's network namespace instead of an empty one.
	HostNetwork bool
	// Calls are rules for the filter, which take precedence over the rules that all kinds share.
	Calls []seccomp.Rule
	// Outlives lets the child keep running when its parent has ended.
	Outlives bool
	// Strict forbids the child to run with a part of its confinement missing. It may still run as
	// nobody, which its parent must report (see Child.SharedUser).
	Strict bool
}

const (
	// firstUser begins a range above the ids of tasks, which systemd leaves unused
	// (systemd.io/UIDS-GIDS).
	firstUser = 0x7fff0000
	// nobody is a child's user if the daemon's user namespace lacks the kind's uid. Many programs
	// run as nobody, and each of them could kill the child.
	nobody = 65534
)

// Kinds lists all kinds. Each has a row in the table of processes in docs/secure/security.md.
var Kinds = []*Kind{WorkloadAPI, ReadAPI, DNS, Tunnel, Download}

// WorkloadAPI holds the private keys of tasks. Its former uid is only a fallback, because a service
// with a network share can get the same uid.
var WorkloadAPI = &Kind{Verb: "internal-workload-api", Name: "the Workload API", User: firstUser, formerUser: 1879048192,
	Strict: true, Calls: fixedSockets}

// ReadAPI answers the HTTP requests of tasks.
var ReadAPI = &Kind{Verb: "internal-read-api", Name: "the read-only API", User: firstUser + 1, Calls: fixedSockets}

// DNS answers the queries of tasks, and asks resolvers on sockets that its parent has connected.
var DNS = &Kind{Verb: "internal-dns", Name: "the DNS server", User: firstUser + 2, Calls: fixedSockets}

// fixedSockets keeps a child from connecting a TCP socket again with MSG_FASTOPEN, and from
// setting options on a socket that the next child will get. The child can still address a datagram
// to anyone.
var fixedSockets = append([]seccomp.Rule{
	{Call: unix.SYS_SENDTO, Args: seccomp.Args{3: {Mask: unix.MSG_FASTOPEN}}},
	{Call: unix.SYS_SENDMSG, Args: seccomp.Args{2: {Mask: unix.MSG_FASTOPEN}}},
	{Call: unix.SYS_SETSOCKOPT, Args: seccomp.Args{1: seccomp.Is(unix.SOL_SOCKET), 2: seccomp.Is(unix.SO_LINGER)}},
	{Call: unix.SYS_SETSOCKOPT, Args: seccomp.Args{1: seccomp.Is(unix.IPPROTO_TCP), 2: seccomp.Is(unix.TCP_NODELAY)}},
}, seccomp.Deny(unix.EPERM, unix.SYS_SENDTO, unix.SYS_SENDMSG, unix.SYS_SETSOCKOPT)...)

// Tunnel runs wireguard-go. It opens its UDP sockets before it is confined, and can open no others.
var Tunnel = &Kind{Verb: "internal-tunnel", Name: "the tunnel", User: firstUser + 3, Outlives: true, HostNetwork: true,
	Calls: append(seccomp.Allow(unix.SYS_RECVMMSG, unix.SYS_SENDMMSG), seccomp.Deny(unix.EPERM, unix.SYS_SETSOCKOPT)...)}

// Download talks to registries, and decompresses layers.
var Download = &Kind{Verb: "internal-download", Name: "an image download", User: firstUser + 4, HostNetwork: true, Calls: internet}

// internet lets a child call other hosts. It cannot listen for connections, and cannot open a Unix
// socket, so the abstract sockets of the host stay out of reach.
var internet = append(seccomp.Allow(unix.SYS_CONNECT, unix.SYS_BIND),
	socket(unix.AF_INET, unix.SOCK_STREAM), socket(unix.AF_INET, unix.SOCK_DGRAM),
	socket(unix.AF_INET6, unix.SOCK_STREAM), socket(unix.AF_INET6, unix.SOCK_DGRAM),
	// Package net finds out with such sockets whether the host has IPv4 and IPv6.
	seccomp.Rule{Call: unix.SYS_SOCKET, Args: seccomp.Args{0: seccomp.Is(unix.AF_INET), 2: seccomp.Is(unix.IPPROTO_TCP)}},
	seccomp.Rule{Call: unix.SYS_SOCKET, Args: seccomp.Args{0: seccomp.Is(unix.AF_INET6), 2: seccomp.Is(unix.IPPROTO_TCP)}})

// socket allows sockets of the default protocol for a family and type.
func socket(family, kind uint32) seccomp.Rule {
	const withoutFlags = 0xf // SOCK_TYPE_MASK
	return seccomp.Rule{Call: unix.SYS_SOCKET, Args: seccomp.Args{seccomp.Is(family), {Mask: withoutFlags, Value: kind}, seccomp.Is(0)}}
}
