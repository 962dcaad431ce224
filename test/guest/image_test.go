package guest_test

import (
	"os/exec"
	"strings"
	"testing"

	"warden"
	"warden/test/testcluster"
	"warden/test/testengine"
)

// If Warden's own container lacks privileges, the daemon names them and says how to grant them.
// With these privileges, it runs tasks. With --user, it is a manager that needs none.
func TestImage(t *testing.T) {
	t.Setenv("DOCKER_HOST", testengine.Start(t).Host)
	name := "warden-image-" + warden.NewID()
	command(t, "../../dist/image.sh", testcluster.Bin(t), name)
	const flags = "--cap-add SYS_ADMIN --security-opt seccomp=unconfined --security-opt systempaths=unconfined"
	out, err := exec.Command("docker", "run", "--rm", name, "run", "--executor", "process").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "the capability SYS_ADMIN") || !strings.Contains(string(out), flags) {
		t.Errorf("without rights: %v\n%s", err, out)
	}
	command(t, append(append([]string{"docker", "run", "--detach", "--name", name}, strings.Fields(flags)...), name, "run", "--executor", "process")...)
	await(t, "the daemon answers", func() bool { return exec.Command("docker", "exec", name, "wardenctl", "version").Run() == nil })
	command(t, "docker", "exec", name, "wardenctl", "swarm", "init", "--availability", "active")
	command(t, "docker", "exec", name, "wardenctl", "service", "create", "--restart-condition", "none", "--name", "version", "host", "warden", "version")
	await(t, "the task has run", func() bool {
		// an error while no node has the task
		out, err := exec.Command("docker", "exec", name, "wardenctl", "service", "logs", "version").CombinedOutput()
		return err == nil && strings.Contains(string(out), "| warden ")
	})

	state, manager := t.TempDir(), name+"-manager"
	command(t, "install", "-d", "-o", "2377", "-m", "700", state)
	command(t, "docker", "run", "--detach", "--name", manager, "--user", "2377:2377", "--cap-drop", "ALL",
		"--security-opt", "no-new-privileges", "-v", state+":/var/lib/warden", name)
	await(t, "the manager answers", func() bool { return exec.Command("docker", "exec", manager, "wardenctl", "version").Run() == nil })
	command(t, "docker", "exec", manager, "wardenctl", "swarm", "init")
	await(t, "the manager is well", func() bool { return exec.Command("docker", "exec", manager, "wardenctl", "status").Run() == nil })
	command(t, "docker", "rm", "--force", manager)
}
