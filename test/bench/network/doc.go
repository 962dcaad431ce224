// Package network measures the networks of services beside their alternatives, on this machine, in
// one run: real daemons on hosts that are network namespaces (test/bed), callers in the namespaces
// of tasks and outside, plain veth and VXLAN between two more hosts, and Docker Swarm between two
// more with a Docker Engine each.
//
// What is compared is measured in turns, a moment each, so that other work of the machine concerns
// both alike; a ratio is the median of those of all turns. It leaves to test/bench what concerns
// managers and many nodes.
package network
