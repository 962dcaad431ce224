package dockerapi

import (
	"context"
	"encoding/binary"
	"iter"
	"net/http"
	"strconv"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// logHeadersAfter is how long a followed log delays its headers, so that a refusal still gets its
// status. Clients wait for the headers even if the log is silent.
const logHeadersAfter = 300 * time.Millisecond

// The streams of a multiplexed log.
const (
	frameStdout = 1
	frameStderr = 2
	frameError  = 3 // ends the client with the frame's text
)

func serviceLogs(r *request) error {
	line, err := r.find(api.Kind_KIND_SERVICE, r.id())
	if err != nil {
		return err
	}
	s := line.GetObject().GetService()
	return r.logs(s.GetId(), s.GetId(), s.GetSpec().GetTask())
}

func taskLogs(r *request) error {
	line, _, err := r.findTask(r.id())
	if err != nil {
		return err
	}
	t := line.GetObject().GetTask()
	return r.logs(t.GetId(), t.GetServiceId(), t.GetSpec())
}

// logs sends the log of the service or task with this ID.
func (r *request) logs(id, serviceID string, spec *api.TaskSpec) error {
	format, asked, err := r.logsRequest(serviceID, spec)
	if err != nil {
		return err
	}
	asked.References = []string{id}
	return r.sendLog(format, asked.Follow, func(failure error) bool { return r.noLogYet(failure, id, serviceID) },
		func(ctx context.Context) iter.Seq2[*api.LogChunk, error] { return replies(ctx, r.Control.Logs, asked) })
}

// sendLog sends the chunks that read yields. If read fails at once with an error that harmless
// accepts, the log is empty.
func (r *request) sendLog(format logFormat, follow bool, harmless func(error) bool, read func(context.Context) iter.Seq2[*api.LogChunk, error]) error {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	chunks := make(chan *api.LogChunk, 16)
	var failure error // valid once chunks is closed
	go func() {       // ends with ctx
		defer close(chunks)
		for chunk, err := range read(ctx) {
			if failure = err; err != nil {
				return
			}
			select {
			case chunks <- chunk:
			case <-ctx.Done():
			}
		}
	}()
	var silence <-chan time.Time
	if follow {
		silence = time.After(logHeadersAfter)
	}
	var pending []byte
	select {
	case chunk, ok := <-chunks:
		if ok {
			pending = r.appendChunk(pending, format, chunk)
		} else if failure != nil && !harmless(failure) {
			return failure
		} else {
			failure = nil
		}
	case <-silence:
	}
	send, err := r.stream(format.contentType(r.version))
	if err == nil {
		err = send(pending)
	}
	for pending = pending[:0]; err == nil; {
		chunk, ok := <-chunks
		switch {
		case !ok && failure != nil && !format.raw:
			_, text := explainError(failure)
			return send(append(appendFrameHeader(nil, frameError, len(text)), text...))
		case !ok:
			return failure
		}
		if pending = r.appendChunk(pending, format, chunk); len(chunks) == 0 || len(pending) >= pieceBytes {
			err, pending = send(pending), pending[:0]
		}
	}
	return err
}

// logsRequest reads the query. The request that it returns has no references yet.
func (r *request) logsRequest(serviceID string, spec *api.TaskSpec) (format logFormat, asked *api.ControlLogsRequest, err error) {
	format = logFormat{serviceID: serviceID, raw: spec.GetContainer().GetTty(),
		stdout: r.flag("stdout"), stderr: r.flag("stderr"), timestamps: r.flag("timestamps"), details: r.flag("details")}
	if !format.stdout && !format.stderr {
		return format, nil, dockerError(http.StatusBadRequest, "Bad parameters: you must choose at least one stream")
	}
	asked = &api.ControlLogsRequest{Follow: r.flag("follow"), Tail: -1}
	if text := r.query("tail"); text != "" && text != "all" {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return format, nil, dockerError(http.StatusBadRequest, `tail value must be a positive integer or "all"`)
		}
		if n >= 0 && n <= warden.TailLogMax {
			asked.Tail = n
		}
	}
	if asked.SinceNs, err = r.logTime("since"); err == nil {
		asked.UntilNs, err = r.logTime("until")
	}
	return format, asked, err
}

// logTime reads a bound of a log with parseTime. As on an engine, "0" means that there is no bound.
func (r *request) logTime(name string) (ns int64, err error) {
	if r.query(name) == "0" {
		return 0, nil
	}
	return parseTime(name, r.query(name), time.Now())
}

// noLogYet reports whether reading a log has failed only because no task has started. Swarm answers
// with an empty log then.
func (r *request) noLogYet(failure error, id, serviceID string) bool {
	if code := warden.CodeOf(failure); code != warden.CodeUnavailable && code != warden.CodeNotFound {
		return false
	}
	for line, err := range r.replica(r.ctx, api.Kind_KIND_TASK, serviceID) {
		t := line.GetObject().GetTask()
		if state := t.GetStatus().GetState(); err != nil || (id == serviceID || id == t.GetId()) && state >= api.TaskState_TASK_RUNNING && state != api.TaskState_TASK_REJECTED {
			return false
		}
	}
	return true
}

// appendChunk appends a chunk to b, unless the client has not asked for its stream.
func (r *request) appendChunk(b []byte, f logFormat, c *api.LogChunk) []byte {
	if c.GetStderr() && !f.stderr || !c.GetStderr() && !f.stdout {
		return b
	}
	// The docker command looks up the task in the details of each line, and ends if that fails.
	if c.GetNotice() && f.details {
		if _, err := r.peek(api.Kind_KIND_TASK, c.GetTaskId()); err != nil {
			return b
		}
	}
	return f.append(b, c)
}

// logFormat is the form of a log that a client has asked for.
type logFormat struct {
	serviceID                           string
	raw                                 bool // The log of a terminal has no frames.
	stdout, stderr, timestamps, details bool
}

func (f logFormat) contentType(version int) string {
	if f.raw || version < logsHaveTypes {
		return "application/vnd.docker.raw-stream"
	}
	return "application/vnd.docker.multiplexed-stream"
}

// append appends one line to b. Clients rely on each frame holding exactly one line.
func (f logFormat) append(b []byte, c *api.LogChunk) []byte {
	start, stream := len(b), byte(frameStdout)
	if c.GetStderr() {
		stream = frameStderr
	}
	if !f.raw {
		b = appendFrameHeader(b, stream, 0)
	}
	body := len(b)
	if f.timestamps {
		b = time.Unix(0, c.GetTimeNs()).UTC().AppendFormat(b, "2006-01-02T15:04:05.000000000Z07:00 ")
	}
	if f.details {
		b = append(append(b, "com.docker.swarm.node.id="...), c.GetNodeId()...)
		b = append(append(b, ",com.docker.swarm.service.id="...), f.serviceID...)
		b = append(append(append(b, ",com.docker.swarm.task.id="...), c.GetTaskId()...), ' ')
	}
	if c.GetNotice() {
		b = append(append(b, "warden: "...), dockerspec.PlainText(string(c.GetData()))...)
	} else {
		b = append(b, c.GetData()...)
	}
	if c.GetEnd() != api.LineEnd_LINE_END_NONE {
		b = append(b, '\n')
	}
	if !f.raw {
		appendFrameHeader(b[:start], stream, len(b)-body)
	}
	return b
}

func appendFrameHeader(b []byte, stream byte, size int) []byte {
	return binary.BigEndian.AppendUint32(append(b, stream, 0, 0, 0), uint32(size))
}
