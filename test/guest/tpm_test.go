package guest_test

import (
	"os"
	"testing"

	"warden/test/guest"
)

// TestUnitsWithATPM runs TestSealed under systemd, in a container of a kernel that has a TPM.
func TestUnitsWithATPM(t *testing.T) {
	dir := os.Getenv("WARDEN_VM_FILES")
	if dir == "" {
		t.Skip("runs inside the guest of TestStockKernel, in test/vm")
	}
	run(t, dir, someTime, guest.Guest{Own: true, Systemd: true, Jobs: []guest.Job{tests("sealed", "guest.test", "^TestSealed$")}})
}

// Both packaged units reach the kernel's /dev/tpmrm0, and their daemons need no person after a
// restart.
func TestSealed(t *testing.T) {
	inGuest(t)
	c := console{T: t}
	// The guest has no udev. These are the owner and the mode that Debian's rule gives the device.
	c.run("mknod -m 660 /dev/tpmrm0 c $(tr : ' ' </sys/class/tpmrm/tpmrm0/dev); chown tss:tss /dev/tpmrm0")
	c.run("ip link add eth0 up type veth; ip link set veth0 up; ip addr add " + address + "/24 dev eth0")
	// This test restarts the daemon more often than systemd allows. The installation reloads
	// systemd.
	c.run(`printf '[Manager]\nDefaultStartLimitIntervalSec=0\n' >/etc/systemd/system.conf`)
	// dpkg and Debian's helpers are slow in qemu. The package comes unpacked, and its script gets
	// the argument that rpm gives.
	c.run("cd " + guest.Shared + "/package; cp -r usr/lib /usr; ln -sf $PWD/usr/bin/* /usr/bin; DEBIAN/postinst 1")

	t.Log("A worker joins with a token that only its TPM opens, and keeps its key sealed.")
	const other = "wardenctl -H unix:///tmp/other/sock "
	c.run("install -d -o nobody /tmp/other; systemd-run --unit other --uid nobody " +
		"warden run --state-dir /tmp/other/state --socket /tmp/other/sock --hostname other --listen " + address + ":2400")
	c.await(other + "version")
	c.run(other + "swarm init >/dev/null; warden tpm-key >w1.pem")
	c.run(other+"swarm join-token -q --uses 1 worker | wardenctl seal --tpm w1.pem | tee token", "WDNBOX-1-")
	c.run("warden setup --seal tpm --hostname w1 --token-file token worker "+address+":2400", "This host is set up.")
	c.await(other+"node inspect --pretty w1", `Key:\s+sealed`)
	c.run("systemctl restart warden")
	c.await("wardenctl status || :", "Session: +with manager")
	c.run("wardenctl swarm leave; systemctl stop other; rm /etc/warden/environment")

	t.Log("A manager without root unlocks itself.")
	c.run("warden setup --first --seal tpm manager", "This host is set up.")
	c.run("wardenctl swarm init --autolock >/dev/null; wardenctl swarm update --auto-unlock allow")
	c.run("printf s3cret | wardenctl secret create db-password -")
	c.await("wardenctl status || :", "allowed, 1 of 1 managers ready")
	c.run("systemctl restart warden")
	c.runsAs("warden-manager", "warden-manager")
}
