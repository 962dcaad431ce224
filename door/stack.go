package door

import "runtime"

// handshakeStack is the size of growStack's frame. It forces a stack of 32 KiB.
const handshakeStack = 20 << 10

// growStack enlarges the stack of a new goroutine in one step. Go would otherwise double the stack
// several times deep within the handshake, and adjust every frame each time.
//
//go:noinline
func growStack() {
	var frame [handshakeStack]byte
	runtime.KeepAlive(&frame)
}
