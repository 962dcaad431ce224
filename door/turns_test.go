package door_test

import (
	"context"
	"crypto/tls"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/door"
)

// While clients arrive eight times as fast as the port can answer them, the handshakes that it
// answers still complete.
func TestOverloadWastesFewHandshakes(t *testing.T) {
	const clients, gap = 2000, time.Millisecond
	var answered, completed atomic.Int64
	handlers := map[string]func(context.Context, *door.Conn){warden.DoorJoin: func(context.Context, *door.Conn) { completed.Add(1) }}
	inBubble(t, handlers, func(t *testing.T, w *world, l *pipes) {
		w.set(func() {
			w.work = func() {
				answered.Add(1)
				time.Sleep(8 * gap * time.Duration(runtime.GOMAXPROCS(0)))
			}
		})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for range clients {
			client := tls.Client(l.dial(), &tls.Config{NextProtos: []string{warden.DoorJoin}, InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.CurveP256}})
			wg.Go(func() { client.HandshakeContext(ctx) })
			time.Sleep(gap)
		}
		if got, of := completed.Load(), answered.Load(); of < clients/10 || got < of*8/10-2*int64(runtime.GOMAXPROCS(0)) {
			t.Errorf("%d of %d answered handshakes are complete, want nearly all of %d", got, of, clients/8)
		}
		cancel()
		wg.Wait()
	})
}
