package tasks

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/internal/clients/logcursor"
)

// Bounds for following logs through another manager.
const (
	resumePause = 500 * time.Millisecond
	resumeFor   = 2 * time.Minute // how long to keep trying while no manager answers
	// If a call lasts longer than settledAfter, its manager counts as working, even if it has sent
	// no line.
	settledAfter = 30 * time.Second
	// placesMax is the most tasks whose position a resumed request names. For other tasks, the
	// manager repeats more lines, which the reader drops.
	placesMax = 1024
)

// logReader reads logs from the managers.
type logReader struct {
	d       *cli.Daemon
	request *api.ControlLogsRequest
	each    func(*api.LogChunk) error
	warn    func(text string) error

	cursors map[string]*logcursor.Cursor // by task ID
	lines   int                          // the number of lines passed to the function each
	failed  error                        // the last result of the function each
}

// read passes each line and notice to r.each. In a context, a followed log goes on through another
// manager if its manager goes away. Over the local socket, there is no other manager to try.
func (r *logReader) read(ctx context.Context) error {
	r.cursors = map[string]*logcursor.Cursor{}
	if !r.request.GetFollow() || r.d.Remote == nil {
		return r.call(ctx, r.request)
	}
	began := time.Now().Round(0) // The monotonic clock stands still while a laptop sleeps.
	if _, err := r.d.Remote.Connect(ctx); err != nil {
		return err
	}
	var lost time.Time // when the present outage began
	for request := r.request; ; request = r.rest(time.Since(began)) {
		called, before, address := time.Now(), r.lines, r.d.Remote.Address()
		err := r.call(ctx, request)
		if r.failed != nil || !cli.Lost(err) || ctx.Err() != nil {
			return err
		}
		if lost.IsZero() || r.lines > before || time.Since(called) > settledAfter {
			lost = time.Now()
			if err := r.warn(interruption(address, err)); err != nil {
				return err
			}
		}
		for connected := false; !connected; connected = err == nil {
			if !cli.Lost(err) || time.Since(lost) > resumeFor || !warden.Sleep(ctx, resumePause) {
				return err
			}
			_, err = r.d.Remote.Connect(ctx)
		}
	}
}

// interruption returns the warning for a call that has ended with err. It gives the manager's own
// reason, such as changed grants, if the manager has sent one.
func interruption(address string, err error) string {
	why := "the connection has ended"
	if len(status.Convert(err).Details()) > 0 {
		why = api.FromError(err).Error()
	}
	return "the logs from " + address + " were interrupted: " + why + "; connecting again"
}

// call makes one call, and drops the lines that an earlier call has delivered.
func (r *logReader) call(ctx context.Context, request *api.ControlLogsRequest) error {
	stream, err := r.d.Control.Logs(ctx, request)
	if err != nil {
		return err
	}
	for {
		chunk, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if !chunk.GetNotice() {
			id := chunk.GetTaskId()
			if r.cursors[id] == nil {
				r.cursors[id] = new(logcursor.Cursor)
			}
			if r.cursors[id].Passed(chunk) {
				continue
			}
			r.lines++
		}
		if r.failed = r.each(chunk); r.failed != nil {
			return r.failed
		}
	}
}

// rest returns the request for what is still unread. age is the time since the first call.
func (r *logReader) rest(age time.Duration) *api.ControlLogsRequest {
	since := map[string]int64{}
	for id, cursor := range r.cursors {
		if ns := cursor.Resume(r.request.GetTail()); ns != 0 {
			since[id] = ns
		}
	}
	newest := slices.SortedFunc(maps.Keys(since), func(a, b string) int { return cmp.Compare(since[b], since[a]) })
	for _, id := range newest[min(len(newest), placesMax):] {
		delete(since, id)
	}
	request := api.Clone(r.request)
	request.Tail, request.Resume = -1, &api.LogsResume{AgeNs: int64(max(0, age)), Tail: r.request.GetTail(), SinceNs: since}
	return request
}
