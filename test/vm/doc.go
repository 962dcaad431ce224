// Package vm runs Warden under Debian's stock kernels, in qemu. These kernels have the WireGuard
// and the packet filter that users' hosts have. The package has no code but its tests.
//
// kernel.sh gets a kernel, and vm.sh runs any command under it. The tests build their programs on
// this machine and then run them in the guest, because the guest is too slow for a compiler.
//
// `make test-kernels` runs the README's example, a short story of three nodes, a story of
// network shares with a failover of PostgreSQL, the short form of test/ipv6, an image under
// AppArmor and the packaged units with a TPM on Linux 6.1, and a task with secrets under SELinux on
// Linux 6.12.
//
// `make vm` runs the longer stories on Linux 6.1 and 6.12, with each setting of rp_filter.
package vm
