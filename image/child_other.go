//go:build !linux

package image

import "context"

// withWorker calls try with a worker in this process, because only Linux runs daemons.
func withWorker(_ context.Context, t target, try func(worker) error) error { return try(newDirect(t)) }
