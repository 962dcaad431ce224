// Package chans signals on a channel, and checks whether one is closed, without blocking.
package chans

// Notify puts a value into c, unless c is full.
func Notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// IsClosed reports whether c is closed. Use it only for a channel on which no value is ever sent:
// it would consume the value and report true.
func IsClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
