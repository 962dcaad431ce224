package plane

import (
	"net"
	"os"
	"strings"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"warden/api"
	"warden/test/wire"
)

// TestCrowded checks that a nearly full conntrack table is reported, with the task that opened most
// of the connections.
func TestCrowded(t *testing.T) {
	h := wire.Hosts(t, 1)[0]
	ns, err := os.Open(h.Netns)
	if err != nil {
		t.Fatal(err)
	}
	defer ns.Close()
	rc := &reconciler{attached: map[string]*attached{
		"busy":  {task: &api.Task{Id: "busy", Address: "127.0.0.2"}, ns: ns},
		"quiet": {task: &api.Task{Id: "quiet", Address: "127.0.0.3"}, ns: ns},
	}}
	h.Do(t, func() error {
		conn, err := nftables.New()
		if err != nil {
			return err
		}
		// The kernel tracks connections only if some rule uses conntrack.
		table := conn.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "tracks"})
		chain := conn.AddChain(&nftables.Chain{Name: "input", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}}})
		if err := conn.Flush(); err != nil {
			return err
		}
		for from, n := range map[string]int{"127.0.0.2": 20, "127.0.0.3": 1} {
			for port := range n {
				c, err := net.DialUDP("udp4", &net.UDPAddr{IP: net.ParseIP(from)}, &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 4000 + port})
				if err != nil {
					return err
				}
				_, err = c.Write([]byte("x"))
				c.Close()
				if err != nil {
					return err
				}
			}
		}
		count := conntrack("count")
		if f := rc.crowdedOf(count, count); !strings.Contains(f.GetText(), "Task busy opened 20 of them") {
			t.Errorf("crowdedOf(%d, %d) = %v, want the task busy with 20", count, count, f)
		}
		if f := rc.crowdedOf(count, 2*count); f != nil {
			t.Errorf("crowdedOf(%d, %d) = %v, want nil", count, 2*count, f)
		}
		return nil
	})
}
