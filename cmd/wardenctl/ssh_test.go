package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"warden/test/testcluster"
)

// TestSSH tells a story through the system's ssh and a real sshd.
func TestSSH(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: the test logs in to a real sshd")
	}
	testcluster.Need(t, sshd, "ssh", "ssh-keygen")
	testscript.Run(t, testscript.Params{
		Files: []string{"testdata/ssh.txtar"},
		Setup: func(env *testscript.Env) error {
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"daemon": startDaemon, "exits": exits, "sshd": startSSHD},
	})
}

const sshd = "/usr/sbin/sshd"

// startSSHD serves SSH on loopback, and sets PORT. It gives ssh a configuration of the test's own.
// The far end finds only the programs in far/, and REAL is the path of the real wardenctl.
func startSSHD(ts *testscript.TestScript, _ bool, _ []string) {
	if os.Geteuid() == 0 {
		ts.Check(os.MkdirAll("/run/sshd", 0o755)) // sshd's service would create it
	}
	ssh, err := exec.LookPath("ssh")
	ts.Check(err)
	wardenctl, err := exec.LookPath("wardenctl")
	ts.Check(err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	ts.Check(err)
	port, work := listener.Addr().(*net.TCPAddr).Port, ts.Getenv("WORK")
	ts.Setenv("REAL", wardenctl)
	ts.Setenv("PORT", fmt.Sprint(port))
	ts.Setenv("PATH", filepath.Join(work, "near")+":"+ts.Getenv("PATH"))
	for _, key := range []string{"host", "user", "stranger"} {
		ts.Check(ts.Exec("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key))
	}
	ts.Check(os.Mkdir(ts.MkAbs("near"), 0o700))
	ts.Check(testcluster.WriteProgram(ts.MkAbs("near/ssh"), []byte("#!/bin/sh\nexec "+ssh+" -F "+work+"/ssh_config \"$@\"\n")))
	for name, text := range map[string]string{
		"known_hosts": "m1 " + ts.ReadFile("host.pub"),

		"known_hosts.good":    "m1 " + ts.ReadFile("host.pub"),
		"known_hosts.changed": "m1 " + ts.ReadFile("host.pub") + "lax " + ts.ReadFile("stranger.pub"),

		"ssh_config": "Host stranger\nIdentityFile $WORK/stranger\nHost unknown\nHostKeyAlias unknown\nHost * !stranger\nIdentityFile $WORK/user\n" +
			"Host lax\nHostKeyAlias lax\nStrictHostKeyChecking no\nLogLevel QUIET\n" +
			"Host strict\nHostKeyAlias strict\nStrictHostKeyChecking yes\n" +
			"Host *\nHostName 127.0.0.1\nHostKeyAlias m1\nUserKnownHostsFile $WORK/known_hosts\nIdentitiesOnly yes\nBatchMode yes\nKexAlgorithms curve25519-sha256\n",
		"sshd_config": "HostKey $WORK/host\nAuthorizedKeysFile $WORK/user.pub\nStrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nPermitUserRC no\n" +
			"Banner $WORK/banner\n" + // sshd sends no banner while the file is missing.
			"SetEnv HOME=$WORK PATH=$WORK/far WARDEN_HOST=unix://$WORK/s.sock GORACE=atexit_sleep_ms=0 REAL=" + wardenctl + "\n",
	} {
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(strings.ReplaceAll(text, "$WORK", work)), 0o600))
	}
	var running sync.WaitGroup
	running.Go(func() { // ends with the listener
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			socket, err := conn.(*net.TCPConn).File()
			if conn.Close(); err != nil {
				continue
			}
			cmd := exec.Command(sshd, "-i", "-f", filepath.Join(work, "sshd_config"), "-E", filepath.Join(work, "sshd.log"))
			cmd.Stdin, cmd.Stdout = socket, socket
			running.Go(func() { cmd.Run(); socket.Close() }) // ends with the connection
		}
	})
	ts.Defer(func() { listener.Close(); running.Wait() })
}
