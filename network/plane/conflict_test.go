package plane

import (
	"net"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/test/wire"
)

// TestATakenPortIsReported checks that a node reports a conflict on its tunnel port before it has
// any task. It must also withhold its key, so that the scheduler skips the node.
func TestATakenPortIsReported(t *testing.T) {
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	vpn, err := net.ListenUDP("udp", &net.UDPAddr{Port: warden.TunnelPort})
	if err != nil {
		t.Fatal(err)
	}
	defer vpn.Close()
	rc := unattended(t)
	give(t, rc, func(*api.NetworkSettings) {})
	if r := rc.status.network; len(r.GetKeys()) != 0 || !strings.Contains(r.GetTrouble(), "UDP port 51820") {
		t.Errorf("the report with a taken port = %v, want the port and no key", r)
	}
	give(t, rc, func(s *api.NetworkSettings) { s.DataPathPort, s.Epoch = 4000, 1 })
	if r := rc.status.network; len(r.GetKeys()) != 1 || r.GetKeys()[0].GetPort() != 4000 || r.GetTrouble() != "" {
		t.Errorf("the report with other ports = %v, want one key on port 4000", r)
	}
}
