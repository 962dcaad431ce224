// Package ipv6 tells the story of a cluster whose hosts have only IPv6, and that of a host without
// it. The package has no code but its tests.
//
// The hosts get their routes from a router's advertisements: the manager through the kernel, and
// the worker through systemd-networkd. A client beyond the router also stands in for the outside:
// a resolver with DNS64, a server behind NAT64, a private server and metadata services. The bed has
// no link to this machine, so none of these addresses is the real one.
//
// The first story runs on both executors, and test/vm runs it on Debian's stock kernels. Stories of
// hosts with both families are in test/e2e, where they loop over bed.Families.
package ipv6
