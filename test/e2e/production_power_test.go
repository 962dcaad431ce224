package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"warden/test/bed"
	"warden/test/testcluster"
)

// survivePowerCut cuts the power of all nodes, and runs the page's section about that. The service
// must have one task, whose command line matches the pattern.
func survivePowerCut(page *manualPage, managers, workers []*bed.Host, service, pattern string) {
	t, nodes := page.t, slices.Concat(managers, workers)
	taskRuns := func() error {
		for _, h := range nodes {
			if _, err := h.Run("pgrep", "--full", pattern); err == nil {
				return nil
			}
		}
		return fmt.Errorf("no node runs a task of %s", service)
	}
	testcluster.Await(t, limit, taskRuns)
	for _, h := range nodes {
		h.PowerOff()
	}
	for _, h := range nodes {
		h.Boot()
		h.Start()
	}
	serveSSH(page, managers)
	if taskRuns() == nil {
		t.Errorf("a task of %s runs before the unlock, but the page says that none does", service)
	}
	page.run("After a power cut")
	testcluster.Await(t, limit, taskRuns)
	testcluster.AwaitRunning(t, managers[0], service, 1)
}

// serveSSH starts OpenSSH on the hosts, and lets m4 log in there. The bed's own ssh cannot carry a
// connection.
func serveSSH(page *manualPage, hosts []*bed.Host) {
	t, dir := page.t, page.t.TempDir()
	ssh, err := exec.LookPath("ssh")
	if err == nil {
		err = testcluster.WriteProgram(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\nexec "+ssh+" -F "+dir+"/config \"$@\"\n"))
	}
	if err != nil {
		t.Fatal(err)
	}
	shell(t, page.hosts["m4"], dir, `set -e; for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
echo "* $(cat host.pub)" >known_hosts`)
	config := []string{"IdentityFile " + dir + "/user", "UserKnownHostsFile " + dir + "/known_hosts", "BatchMode yes"}
	for _, h := range hosts {
		config = append(config, "Host "+h.Name, "HostName "+h.IP)
		shell(t, h, dir, `mkdir -p /run/sshd && /usr/sbin/sshd -f /dev/null -h $PWD/host -o AuthorizedKeysFile=$PWD/user.pub `+
			`-o StrictModes=no -o "SetEnv PATH=$PATH HOME=$PWD"`)
	}
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(strings.Join(config, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	page.prelude["m4"] += "export PATH=" + dir + ":$PATH\n"
}
