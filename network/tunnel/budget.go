package tunnel

import (
	"runtime"
	"sync"
	"time"
	"weak"

	wireguard "golang.zx2c4.com/wireguard/device"
)

// buffersMax is how many packet buffers wireguard-go may hold before its reads are delayed. Each
// buffer takes 64 KiB.
const buffersMax = 1024

// budget limits the memory that wireguard-go uses for packets. wireguard-go reads packets as fast
// as they arrive, into queues that can hold several GiB, regardless of its backlog. Thousands of
// connections that end at once would push it over its memory limit. With the budget, unread packets
// wait in the kernel's queues, which drop the excess.
type budget struct {
	// device owns the buffers. It is valid once ready is closed.
	device *wireguard.Device
	ready  chan struct{}

	mu    sync.Mutex // guards known
	known map[weak.Pointer[byte]]bool
}

func newBudget() *budget {
	return &budget{ready: make(chan struct{}), known: map[weak.Pointer[byte]]bool{}}
}

// begin allows wireguard-go to read.
func (b *budget) begin(d *wireguard.Device) {
	b.device = d
	close(b.ready)
}

// note starts tracking the buffers in bufs that are new, and returns the number of tracked buffers.
// A buffer is tracked until it is garbage collected.
func (b *budget) note(bufs [][]byte) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, buf := range bufs {
		if p := weak.Make(&buf[0]); !b.known[p] {
			b.known[p] = true
			runtime.AddCleanup(&buf[0], b.forget, p)
		}
	}
	return len(b.known)
}

func (b *budget) forget(p weak.Pointer[byte]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.known, p)
}

// await waits until there is room for more packets, and reports whether it found room. bufs are the
// buffers that wireguard-go has obtained since the last call.
//
// await gives up after about 30 ms. Packets for an unresponsive peer hold their buffers for a
// while, and must not stall the traffic to other peers.
func (b *budget) await(bufs [][]byte) (hasRoom bool) {
	<-b.ready
	if b.note(bufs) < buffersMax {
		return true
	}
	for pause := time.Millisecond; ; pause *= 2 {
		if b.hasFree() {
			return true
		}
		if pause > 16*time.Millisecond {
			return false
		}
		time.Sleep(pause)
	}
}

// hasFree reports whether wireguard-go's pool has a free buffer. If it has none, the test allocates
// a new buffer, which is left to the garbage collector.
func (b *budget) hasFree() bool {
	free := b.device.GetMessageBuffer()
	b.mu.Lock()
	isKnown := b.known[weak.Make(&free[0])]
	b.mu.Unlock()
	if isKnown {
		b.device.PutMessageBuffer(free)
	}
	return isKnown
}
