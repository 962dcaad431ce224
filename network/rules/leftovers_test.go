package rules

import (
	"net"
	"testing"

	"warden/api"
	"warden/network"
)

// isConnected reports whether a node tracks a connection to the task.
func (l *lab) isConnected(node string, task *api.TaskEndpoint) (found bool) {
	address, _ := parse4(task.Address)
	within(l.T, l.at[node], func() error {
		return connections(func(c connection) { found = found || of4(c.to) == address })
	})
	return found
}

func TestNodeIsRemovedDuringARestart(t *testing.T) {
	for name, call := range map[string]struct{ from, to string }{
		"published port": {"client", "10.99.0.1:80"},
		"virtual IP":     {"a1", "10.200.0.5:8080"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, Config{})
			b1 := l.states["a"].Scopes[red].Tasks["b1"]
			var tcp net.Conn
			within(t, l.at[call.from], func() (err error) { tcp, err = net.DialTimeout("tcp", twinOf(t, call.to), patience); return err })
			defer tcp.Close()
			restartAfter := func(missed ...*api.NetworkScope) {
				_, err := l.states["a"].Take(&api.NetworkSet{Scopes: missed})
				must(t, err)
				l.restart("a")
			}
			// The task leaves the node's subset, and keeps running.
			large := api.Clone(l.states["a"].Ports().Services[web])
			large.Subsets = 2
			restartAfter(&api.NetworkScope{Id: network.PortsScope("default"), PutServices: []*api.ServiceEndpoint{large}, RemoveTasks: []string{"b1"}})
			if !l.isConnected("a", b1) {
				t.Fatal("the connection was cut while the task's node was a peer")
			}
			restartAfter(&api.NetworkScope{Id: red, RemoveTasks: []string{"b1"}},
				&api.NetworkScope{Id: network.PeersScope("default"), RemovePeers: []string{"b"}})
			if l.isConnected("a", b1) {
				t.Error("a connection to the removed node is still open")
			}
		})
	}
}
