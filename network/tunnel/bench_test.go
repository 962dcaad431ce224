package tunnel

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/network"
	"warden/test/wire"
)

// BenchmarkPeers measures the peak resident memory of wireguard-go's process in a cluster of the
// largest size. The other nodes do not exist, so the process has no sessions and no traffic.
//
// The process's cgroup allows 512 MiB.
func BenchmarkPeers(b *testing.B) {
	peers := &api.NetworkScope{Id: network.PeersScope("default"), Whole: true}
	for i := 2; i <= warden.NodesMax; i++ {
		key := make([]byte, 32)
		rand.Read(key)
		block := fmt.Sprintf("10.%d.%d", 192+i/256, i%256)
		peers.PutPeers = append(peers.PutPeers, &api.NetworkPeer{NodeId: fmt.Sprint("node", i), Number: uint32(i), Address: block + ".1", Blocks: []string{block + ".0/26"},
			Ips: []string{fmt.Sprintf("198.18.%d.%d", i/256, i%256)}, Keys: []*api.TunnelKey{{PublicKey: key, Port: 51820}}})
	}
	for b.Loop() {
		h := newHost(b, wire.Host{Number: 1, Netns: wire.Space(b)})
		h.take(&api.NetworkSet{Settings: &api.NetworkSettings{Zone: "default", Number: 1, Address: h.own()}, Scopes: []*api.NetworkScope{peers}})
		h.open()
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", processOf(h, devices[0])))
		if err != nil {
			b.Fatal(err)
		}
		_, peak, _ := strings.Cut(string(status), "VmHWM:")
		var kib float64
		if _, err := fmt.Sscan(peak, &kib); err != nil {
			b.Fatal(err)
		}
		b.ReportMetric(kib/1024, "MiB-peak")
	}
}
