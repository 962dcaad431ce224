package tunnel

import (
	"runtime"
	"sync"
	"time"
	"weak"

	wireguard "golang.zx2c4.com/wireguard/device"
)

// buffersMax is how many packets wireguard-go may keep before it has to wait with reading more. Each takes 64 KiB.
const buffersMax = 1024

// budget bounds what wireguard-go keeps of packets. It reads them as fast as they come, into queues with room for several GiB, whatever it has still to
// encrypt and to write: thousands of connections that end at once would have it take more than it may have. What it does not read waits in the
// queues of the kernel, which drop what is too much.
type budget struct {
	// device has the buffers. It is set once ready is closed.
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

// note counts the buffers that were not there before, until they are collected, and returns how many exist.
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

// await returns when there is room for more packets, and reports whether there is. bufs are the buffers that wireguard-go has got for the next ones since the last call.
// It waits for a moment at most: packets for a peer that does not answer keep their buffers for a while, and others must not wait for that.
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

// hasFree reports whether wireguard-go has a buffer that it is done with. Otherwise it makes one, which is left to the collector.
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
