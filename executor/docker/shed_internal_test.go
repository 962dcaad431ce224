package docker

import "sync"

// HoldShedding keeps all ended tasks from shedding their containers until release is called.
func HoldShedding() (release func()) {
	shedTurn <- struct{}{}
	return sync.OnceFunc(func() { <-shedTurn })
}
