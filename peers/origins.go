package peers

import (
	"net/netip"
	"sync"
)

// Origins remembers the IP addresses from which other managers connect. A manager whose address has
// changed can still dial out, so its connections reveal the new address before its record does. All
// managers report their origins to the leader, because the moved manager may not find the leader
// itself. The zero value is ready to use. Safe for concurrent use.
type Origins struct {
	mu   sync.Mutex // guards all below
	of   map[string]netip.Addr
	open map[string]int // number of open connections to this manager, by node ID
}

// Begin records an incoming connection from the manager id. Call end when the connection closes.
func (o *Origins) Begin(id string, ip netip.Addr) (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of, o.open = map[string]netip.Addr{}, map[string]int{}
	}
	o.of[id] = ip.Unmap()
	o.open[id]++
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.open[id]--; o.open[id] == 0 {
			delete(o.open, id)
		}
	}
}

// Told records the origins that another manager has reported, except for managers that are
// connected to this one.
func (o *Origins) Told(of map[string]string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of, o.open = map[string]netip.Addr{}, map[string]int{}
	}
	for id, text := range of {
		if ip, err := netip.ParseAddr(text); err == nil && o.open[id] == 0 && len(o.of) < originsMax {
			o.of[id] = ip.Unmap()
		}
	}
}

// originsMax limits the number of entries. No cluster has this many different managers during the
// life of one process.
const originsMax = 1024

// Now returns the IP addresses of the connected managers by node ID, for a report. It omits
// loopback addresses.
func (o *Origins) Now() map[string]string {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := map[string]string{}
	for id := range o.open {
		if ip := o.of[id]; !ip.IsLoopback() {
			all[id] = ip.String()
		}
	}
	return all
}

func (o *Origins) last(id string) netip.Addr {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.of[id]
}
