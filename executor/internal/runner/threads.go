package runner

import (
	"runtime"
	"sync"
)

// spareMax is the most threads that the runner reserves. With one processor, the runtime needs a
// thread for each goroutine that is in a system call, and a command has few of those at a time.
const spareMax = 6

// ReserveThreads makes Go's runtime keep spare threads. Call it before the program starts. Threads
// count towards the task's limit on processes, and the runtime ends this process if it cannot get
// one. A request to a task at its limit would then end the task. The reserve is at most an eighth
// of limit, because the program needs the rest.
func ReserveThreads(limit int64) {
	spare := int(min(spareMax, limit/8))
	var locked, done sync.WaitGroup
	locked.Add(spare)
	for range spare {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread() // the thread becomes idle, and never exits
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}
