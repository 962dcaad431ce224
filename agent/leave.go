package agent

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/grpc"

	"warden/api"
)

// partingMax is how long a leaving node waits for a manager to confirm that the leader knows of its
// departure.
const partingMax = 3 * time.Second

// parting is the stage that a node has reached in leaving the cluster.
type parting int

const (
	staying parting = iota
	leaving         // the node accepts no new tasks
	left            // all tasks of the node are gone
)

// Leave calls StopAll for a node that leaves the cluster voluntarily. It notifies the manager
// beforehand, so that no new tasks arrive, and afterwards, so that the leader reassigns the tasks
// at once.
//
// told is false if no manager confirms the departure within partingMax. The cluster then notices it
// from the missing heartbeats. Leave returns the errors of StopAll. After an error the node is
// still leaving, and Leave may be called again.
func (a *Agent) Leave(ctx context.Context) (told bool, err error) {
	a.part(leaving)
	if err := a.StopAll(ctx); err != nil {
		return false, err
	}
	a.part(left)
	select {
	case <-a.parted:
		return true, nil
	case <-time.After(partingMax):
	case <-ctx.Done():
	}
	return false, nil
}

// part advances the node to stage p, and wakes the Watch streams so that they report it.
func (a *Agent) part(p parting) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.parting = max(a.parting, p)
	for w := range a.watchers {
		w.poke()
	}
}

// part sends the node's stage of leaving to the manager, unless this stream has already sent it.
func (w *watcher) part(now parting, stream grpc.BidiStreamingServer[api.WatchRequest, api.WatchReply]) error {
	if now <= w.parting {
		return nil
	}
	w.parting = now
	return stream.Send(&api.WatchReply{Leaving: true, Left: now == left})
}

// confirmed handles the end of a Watch stream. told is the last stage that the stream sent. If that
// stage is left, a clean end of the stream confirms that the leader knows.
func (a *Agent) confirmed(told parting, err error) {
	if told == left && errors.Is(err, io.EOF) {
		a.partOnce.Do(func() { close(a.parted) })
	}
}
