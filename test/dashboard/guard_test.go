package dashboard

import (
	"path/filepath"
	"strings"
	"testing"

	"warden/test/guardtest"
	"warden/test/testcluster"
)

func TestGuardedZonesAreMarked(t *testing.T) {
	testcluster.Root(t)
	needChromium(t)
	c, key := testcluster.New(t), filepath.Join(t.TempDir(), "pci.key")
	m := c.Host("boss")
	m.Ctl("swarm", "init")
	pin := m.Ctl("zone", "guard", "--guard-dir", t.TempDir(), "--sign-key", guardtest.KeyFile(t, "alice"), "--key-out", key, "pci")
	c.Host("safe").Ctl("swarm", "join", "--guard", strings.TrimSpace(pin), "--guard-key", key, "--token", m.Token("--zone", "pci", "worker"), m.Address)

	p := open(t, atSocket(t, m.Sock))
	p.see(".figures", "Nodes ready 2 of 2")
	m.Ctl("zone", "update", "--quota", "services=5,stored=1k", "pci")
	p.see(".quotas", "tasks 0 of 250000 .* services 0 of 5 .* stored .*KiB of 1KiB")
	p.shot("quotas")
	p.visit("nodes")
	p.see(".zone > header", "default 1 node .* pci guarded 1 node")
	p.shot("guarded")
	p.visit("theft")
	p.see("#view tbody", "Every secret outside guarded zones")
	p.follow("safe")
	p.see(".steps", "zone rotate-key FILE")
}
