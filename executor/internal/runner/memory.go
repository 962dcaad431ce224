package runner

import (
	"runtime"
	"runtime/debug"
)

// StaySmall tunes Go's runtime for a process that exists once for each task. Garbage is collected
// when the heap has 2 MiB instead of 4.
//
// Do not force a collection after the start. The collector's own tables take more memory than the
// start leaves as garbage, and a process that has collected once does so every two minutes.
func StaySmall() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(50)
}
