package guardtest

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

func openSSH(t testing.TB, program string, args ...string) *exec.Cmd {
	testcluster.Need(t, program)
	return exec.Command(program, args...)
}

// KeyFile returns the path of a new private key from ssh-keygen. The public key lies beside it.
func KeyFile(t testing.TB, name string, flags ...string) string {
	path := filepath.Join(t.TempDir(), name)
	check(t, openSSH(t, "ssh-keygen", append([]string{"-q", "-t", "ed25519", "-N", "", "-C", name, "-f", path}, flags...)...).Run())
	return path
}

// Agent returns the socket of a new ssh-agent that has the keys, and that ends with the test.
func Agent(t testing.TB, keyFiles ...string) (socket string) {
	socket = filepath.Join(t.TempDir(), "s")
	agent := openSSH(t, "ssh-agent", "-D", "-a", socket)
	out, err := agent.StdoutPipe()
	check(t, err)
	check(t, agent.Start())
	t.Cleanup(func() { agent.Process.Kill(); agent.Wait() })
	_, err = bufio.NewReader(out).ReadString('\n') // The agent prints its address once it listens.
	check(t, err)
	for _, path := range keyFiles {
		add := openSSH(t, "ssh-add", path)
		add.Env = append(os.Environ(), "SSH_AUTH_SOCK="+socket)
		check(t, add.Run())
	}
	return socket
}
