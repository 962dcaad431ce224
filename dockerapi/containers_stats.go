package dockerapi

import (
	"cmp"
	"encoding/json"
	"net/http"
	"time"

	"warden"
	"warden/api"
	"warden/internal/safejson"
)

const (
	// statsGap is the time between two answers of a stream. The docker command shows dashes after
	// two seconds of silence. The gap is therefore shorter than api.UsagePeriod, and some answers
	// repeat a sample.
	statsGap = time.Second
	// statsTries is how often a request without a stream asks for a sample before it fails.
	statsTries = 8
)

// statsWatch holds the last two samples of a container's running task.
type statsWatch struct {
	r           *request
	c           *container
	runs        bool
	now, before *api.NodeUsage // nil if there is none; each has only this task
}

// containerStats sends what a container uses. As on an engine, a single answer waits for two
// samples unless it is one-shot, and a stream lasts until the container is removed.
func containerStats(r *request) error {
	c, err := r.container()
	if err != nil {
		return err
	}
	streams, oneShot := r.query("stream") == "" || r.flag("stream"), r.flag("one-shot")
	if streams && oneShot {
		return dockerError(http.StatusBadRequest, "cannot have stream=true and one-shot=true")
	}
	// `docker stats --no-stream` asks for all containers at once, so these requests count as
	// streams too. If the limit on streams is reached, they go on as ordinary requests.
	if err := r.becomeStream(); err != nil && streams {
		return err
	}
	w := &statsWatch{r: r, c: c}
	if err := w.look(); err != nil {
		return err
	}
	if streams {
		return w.stream()
	}
	for try := 1; w.runs && (w.now == nil || w.before == nil && !oneShot); try++ {
		if try == statsTries || !warden.Sleep(r.ctx, statsGap) {
			return dockerError(http.StatusServiceUnavailable, "the node of container %s gives no figures for it", c.name())
		}
		if err := w.look(); err != nil {
			return err
		}
	}
	return r.reply(http.StatusOK, w.answer())
}

// stream sends answers until the container is gone. It is silent while the node gives no figures.
func (w *statsWatch) stream() error {
	send, err := w.r.stream("application/json")
	if err != nil {
		return err
	}
	for err == nil || api.Transient(err) {
		if err == nil {
			// Marshal cannot fail, because a time from int64 nanoseconds has a four-digit year.
			line, _ := json.Marshal(w.answer())
			if err := send(safejson.Escape(append(line, '\n'))); err != nil {
				return err
			}
		}
		if !warden.Sleep(w.r.ctx, statsGap) {
			break
		}
		err = w.look()
	}
	return nil // The docker command would keep reading from a broken connection.
}

// look asks for the newest sample. Errors: CodeUnavailable if the node gave none; CodeNotFound if
// the container is gone.
func (w *statsWatch) look() error {
	var found *api.NodeUsage
	for n, err := range replies(w.r.ctx, w.r.Control.Usage, &api.UsageRequest{References: []string{w.c.id()}}) {
		if err != nil {
			return err
		}
		if len(n.GetTasks()) > 0 {
			found = n
		}
	}
	if found.GetError() != "" {
		return warden.Errorf(warden.CodeUnavailable, "reading the usage of container "+w.c.name()+" on node "+
			cmp.Or(w.c.hostname, found.GetNodeId()), "%s", found.GetError())
	}
	switch w.runs = found != nil; {
	case !w.runs || !found.Tasks[0].Measured():
		w.now, w.before = nil, nil
	case w.now.Task(found.Tasks[0].GetTaskId()) == nil: // The container has started again.
		w.now, w.before = found, nil
	case w.now.GetReadNs() != found.GetReadNs():
		w.now, w.before = found, w.now
	}
	return nil
}

func (w *statsWatch) answer() any { return w.c.view().Stats("/"+w.c.name(), w.now, w.before) }
