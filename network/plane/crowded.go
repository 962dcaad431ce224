package plane

import (
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"warden/api"
	"warden/network/rules"
)

// crowdedPart is how full the host's table of connections is, in percent, when it is named. A full one takes no new connections of anybody on the host.
const crowdedPart = 90

// crowded returns that the host's table of connections is nearly full, and which task has most of them; nil: it is not.
func (k *keeper) crowded() *api.NetworkFinding {
	return k.crowdedOf(conntrack("count"), conntrack("max"))
}

func (k *keeper) crowdedOf(count, most int) *api.NetworkFinding {
	if most == 0 || count*100 < most*crowdedPart {
		return nil
	}
	f := &api.NetworkFinding{Class: "connections", Text: fmt.Sprintf("the kernel's table of connections is nearly full (%d of %d); when it is full, new connections of all tasks and of the host fail", count, most),
		Hint: fmt.Sprintf("if these are not too many, make room: `sysctl -w net.netfilter.nf_conntrack_max=%d`", 2*most)}
	if task, has := k.busiest(); 2*has > count {
		f.Text += fmt.Sprintf(". Task %s opened %d of them", task, has)
		f.Hint = "stop this task, or change what it does. " + strings.ToUpper(f.Hint[:1]) + f.Hint[1:]
	}
	return f
}

// conntrack returns a number that the kernel tells of this host's connections; 0: it does not.
func conntrack(name string) int {
	b, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_" + name)
	if err != nil {
		return 0
	}
	n, _ := strconv.Atoi(strings.TrimSpace(string(b)))
	return n
}

// busiest returns the task of this node that opened most of the connections that there are, and how many.
func (k *keeper) busiest() (task string, connections int) {
	open, _ := rules.Openers() // where the table changes meanwhile, it is an error and a count
	k.mu.Lock()
	defer k.mu.Unlock()
	for id, a := range k.attached {
		address, _ := netip.ParseAddr(a.task.GetAddress())
		if n := open[address]; n > connections {
			task, connections = id, n
		}
	}
	return task, connections
}
