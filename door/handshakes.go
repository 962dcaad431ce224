package door

import (
	"container/list"
	"net/netip"
	"sync"
)

// handshakesMax limits the handshakes in progress from all addresses together. It is high because a
// thousand nodes behind one address may connect at once. A silent client costs a goroutine, a file
// descriptor and about 20 KiB until it is dropped.
const handshakesMax = 1024

// handshakes tracks the connections whose handshake is in progress, oldest first. When the list is
// full, each new connection evicts one, in this order of preference:
//
//   - the oldest from the same address (for IPv6, the same /64), if that address has its fair share
//   - the oldest from an address that has more than its fair share
//   - the oldest of all
//
// A normal handshake takes milliseconds. So eviction hits handshakes that are held open to keep
// others out, and a client that holds many open loses its own first. Safe for concurrent use.
type handshakes struct {
	// guards the fields below; held while closing a connection, which does not block
	mu      sync.Mutex
	order   list.List // elements are *shaking, oldest first
	at      map[*Conn]*list.Element
	sources map[netip.Prefix]*source
}

// shaking is a connection in the list.
type shaking struct {
	c  *Conn
	of *source
}

// source counts the handshakes that one address has in progress.
type source struct {
	key netip.Prefix
	n   int
}

// begin adds c to the list. If the list is full, it closes another connection.
func (h *handshakes) begin(c *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.at == nil {
		h.at, h.sources = map[*Conn]*list.Element{}, map[netip.Prefix]*source{}
	}
	key := network(c.Remote)
	own := h.sources[key]
	if own == nil {
		own = &source{key: key}
		h.sources[key] = own
	}
	if h.order.Len() >= handshakesMax {
		old := h.victim(own)
		h.remove(old)
		old.Close()
		h.sources[key] = own // remove may have deleted this address's source
	}
	h.at[c] = h.order.PushBack(&shaking{c, own})
	own.n++
}

// victim returns the connection to evict for a new one from the address own. The list must be full,
// and the caller must hold h.mu.
func (h *handshakes) victim(own *source) *Conn {
	fair := max(1, handshakesMax/len(h.sources))
	for e := h.order.Front(); e != nil; e = e.Next() {
		switch s := e.Value.(*shaking); {
		case own.n >= fair && s.of != own:
		case own.n >= fair || s.of.n > fair:
			return s.c
		}
	}
	return h.order.Front().Value.(*shaking).c
}

// end removes c from the list, if it is present.
func (h *handshakes) end(c *Conn) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.remove(c)
}

// remove is like end, but the caller must hold h.mu.
func (h *handshakes) remove(c *Conn) {
	e, ok := h.at[c]
	if !ok {
		return
	}
	h.order.Remove(e)
	delete(h.at, c)
	of := e.Value.(*shaking).of
	of.n--
	if of.n == 0 {
		delete(h.sources, of.key)
	}
}

// network returns the prefix under which an address is counted: the address itself for IPv4, and
// its /64 for IPv6.
func network(ip netip.Addr) netip.Prefix {
	bits := ip.BitLen()
	if ip.Is6() {
		bits = 64
	}
	p, _ := ip.WithZone("").Prefix(bits) // the zero Prefix for the zero Addr
	return p
}
