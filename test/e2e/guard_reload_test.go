package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

// A signer reads the reload command before signing, and the guarded node runs it.
func TestReloadInAGuardedZone(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	z.join(z.Host("w1"), z.m)
	const stack = `
services:
  web:
    image: host
    command: sh -c 'until cat /tmp/loaded 2>/dev/null; do sleep 0.1; done; exec sleep 1000'
    networks: [host]
    configs: [{source: site, x-warden: {on_change: command}}]
    x-warden:
      host_program: true
      identity_files: {on_change: self}
      reload_command: echo "$$WARDEN_SLOT_NAME has $$(cat /site)" >/tmp/new; mv /tmp/new /tmp/loaded
networks: {host: {external: true}}
configs: {site: {file: site}}
`
	write := func(name, content string) string {
		path := filepath.Join(z.dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	deploy := fmt.Sprintf("stack deploy --detach --zone pci -c %s app", write("stack.yml", stack))
	write("site", "first")
	z.alice.says(0, `on_change: command.*identity.on_change: self.*reload_command\[1\]: "echo`, deploy)
	testcluster.AwaitRunning(t, z.m, "app_web", 1)
	write("site", "second")
	z.alice.does(deploy)
	testcluster.AwaitOutput(t, z.m, "x--1.web.app.svc.warden.internal has second", "service", "logs", "--raw", "app_web")
	z.alice.says(0, `reload_command\[1\]: "true"`, "service update --detach --reload-cmd true app_web")
}
