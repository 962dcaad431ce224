package e2e

import (
	"testing"

	"warden/test/bed"
	"warden/test/swtpm"
	"warden/test/testcluster"
)

// TestSetupWithATPM sets up a manager and a guarded worker with --seal, and takes the TPM away.
func TestSetupWithATPM(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "ssh-keygen")
	managersTPM, workersTPM := swtpm.New(t), swtpm.New(t)
	hosts, dir := bed.New(t).Hosts([]string{"m1", "w1"}, bed.WithSystem("")), t.TempDir()
	m1, w1 := initHost{t, hosts[0], dir}, initHost{t, hosts[1], dir}
	const same, changed = "Nothing changed.\n$", "This host is set up.\n$"
	const isSealed = "grep -c '^Version: 4' /var/lib/warden/identity/node.key"

	t.Log("A manager without root gets the TPM's group, unless that is root's.")
	m1.wants("echo WARDEN_TPM2_DEVICE="+managersTPM.Socket+" >/etc/warden/environment; chmod 660 "+managersTPM.Socket, "")
	m1.wants("! warden setup --seal tpm --first manager; ! grep SEAL /etc/warden/environment", "tpm-udev")
	m1.wants("groupadd chip; chgrp chip "+managersTPM.Socket+"; chmod 711 $(dirname "+managersTPM.Socket+")", "")
	m1.wants("warden setup --seal tpm --first manager; id -nG warden-manager", "(?s)to the group chip.*--auto-unlock allow.* chip\n$")
	m1.wants("warden setup --seal tpm --first manager", same)

	w1.wants("echo WARDEN_TPM2_DEVICE="+workersTPM.Socket+" >/etc/warden/environment; warden tpm-key | tee w1.pem",
		`^# \S+ p256-\w+\n-----BEGIN PUBLIC KEY`)
	m1.wants(`wardenctl swarm init >/dev/null; warden tpm-key >m1.pem
export WARDEN_GUARD_DIR=charters; for k in owner spare; do ssh-keygen -q -t ed25519 -N '' -f $k; done
wardenctl zone guard --yes --sign-key owner --owner spare.pub --key-out pci.key pci; wardenctl zone charter -q pci >pin
wardenctl swarm join-token --uses 1 --zone pci worker >clear
wardenctl seal --tpm m1.pem --tpm w1.pem <clear >token; wardenctl seal --tpm m1.pem <clear >other
wardenctl seal --tpm w1.pem <pci.key >key`, "")
	const setup = "warden setup --guard $(cat pin) --guard-key key worker "

	t.Log("Without a TPM or a box for it, setup changes nothing.")
	w1.wants("! "+setup+"--seal= <token", "needs tpm or off")
	w1.wants("! "+setup+"--seal tpm <other", "sealed to another TPM")
	workersTPM.Kill()
	w1.wants("! "+setup+"--seal tpm --guard-key pci.key <clear; wc -l </etc/warden/environment", "(?s)does not exist.*\n1\n$")
	workersTPM.Start()

	t.Log("The worker joins with boxes. It can go back to clear keys, and be sealed again.")
	w1.wants(setup+"--seal tpm <token; "+isSealed, "(?s)in zone pci.*keys are sealed")
	w1.wants(setup+"--seal tpm --token-file token", "(?s)keys are sealed.*"+same)
	w1.wants(setup+"--token-file other", "(?s)cannot compare.*"+same)
	w1.wants(setup+"--seal off; ! "+isSealed, "(?s)Restarted.*keys are not sealed.*This host is set up")
	w1.wants(setup+"--seal tpm --guard-key pci.key", "(?s)Restarted.*pci.key has the zone key in clear.*keys are sealed.*"+changed)

	t.Log("If the TPM fails, a repeated setup only warns. It does not restart the daemon, which would lock the worker.")
	workersTPM.Kill()
	w1.wants(setup+"--seal tpm <token", "(?s)TPM fails.*"+same)
	w1.wants("! "+setup+"--seal off; tail -1 /etc/warden/environment", "WARDEN_SEAL=tpm\n$")
	w1.wants("echo WARDEN_ENGINE_LABEL=rack=7 >>/etc/warden/environment; "+setup, "a restart would lock this worker")
	w1.wants("systemctl restart warden; "+setup+"--guard-key pci.key >said 2>&1; cat said; ! grep -e 'swarm unlock' -e lacks said",
		"this worker is locked.*wardenctl status")
}
