// Package hosts tests the files of `make release` on other kinds of host. `make hosts` runs it.
//
// Each host is a small Debian 13 with systemd, in qemu: one enforces SELinux and installs the rpm,
// one has AppArmor and upgrades from the deb of release 0.4, and one is an arm64 machine with
// pages of 16 KiB that unpacks the tar file. Each runs TestPackage against the installed unit, and
// TestCore of test/e2e with the installed programs.
package hosts
