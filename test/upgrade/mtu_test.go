package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestLargePacketsAfterAnUpgrade upgrades nodes on links of 9000 bytes. The wireguard-go process of
// the third release does not support large packets, so each node must replace it.
func TestLargePacketsAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	hosts := b.Hosts([]string{"m1", "w1"}, bed.WithPrograms(released(t, thirdRelease)))
	m := hosts[0]
	b.SwitchMTU(9000, hosts...)
	b.MTU(9000, hosts...)
	b.Form(hosts[:1], hosts[1:])
	b.Echo(hosts...)
	m.Ctl("node", "update", "--availability", "active", m.Name)
	m.Ctl("service", "create", "--detach=false", "--name", "web", "--mode", "global", "-p", "80:80", "host", bed.EchoPath, "serve", "web", "80")
	for _, h := range hosts {
		h.Stop()
		h.Programs = testcluster.Bin(t)
		h.Start()
	}
	b.AwaitReady(m, len(hosts))

	testcluster.Await(t, 3*time.Minute, func() error {
		if out, stderr, code := m.Try("network", "check"); code != 0 {
			return fmt.Errorf("network check = exit %d\n%s%s", code, out, stderr)
		}
		for _, h := range hosts {
			if out, err := h.Run("ip", "route", "show", "table", "all"); !strings.Contains(out, "mtu 8920") {
				return fmt.Errorf("%s has no route for large packets: %v\n%s", h.Name, err, out)
			}
		}
		return nil
	})
}
