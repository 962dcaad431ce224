package dashboard

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/policy"
)

// logReader is an optional method of a Reader. Without it, pages show no logs.
type logReader interface {
	Logs(context.Context, *api.ControlLogsRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[api.LogChunk], error)
}

// A page gets the last linesShown lines of a service's log, and the first noticesShown notices. A
// line has at most warden.LogLineMax bytes.
const linesShown, noticesShown = 100, 10

// mayReadLog reports whether the operator's role may read the service's log.
func (s *scene) mayReadLog(sv *api.Service) bool {
	return s.holds(policy.Logs, sv.GetSpec().GetTask().GetZone())
}

// serveLog answers with the end of a service's log. The manager records the read in the audit log.
// If the operator's role may not read the log, serveLog does not ask the manager, so the refusal
// leaves no record.
func (s *Server) serveLog(w http.ResponseWriter, r *http.Request, sc *scene, sv *api.Service) {
	control, ok := s.cfg.Control.(logReader)
	switch {
	case !ok:
		answer(w, http.StatusNotImplemented, refusal{Error: "this dashboard reads no logs"})
	case !sc.mayReadLog(sv):
		answer(w, http.StatusForbidden, refusal{Error: "your role may not read the logs of this service"})
	default:
		s.relay(w, r, func(ctx context.Context) (any, error) { return sc.readLog(ctx, control, sv.GetId()) })
	}
}

func (s *scene) readLog(ctx context.Context, control logReader, service string) (logEnd, error) {
	end, names := logEnd{Read: time.Now().UnixMilli()}, map[string]string{}
	for _, l := range s.tasks[service] {
		names[taskOf(l).GetId()] = taskOf(l).Name()
	}
	stream, err := control.Logs(ctx, &api.ControlLogsRequest{References: []string{service}, Tail: linesShown})
	for err == nil {
		var c *api.LogChunk
		switch c, err = stream.Recv(); {
		case err != nil:
		case !c.GetNotice():
			line := logLine{Time: millis(c.GetTimeNs()), Task: names[c.GetTaskId()], Stderr: c.GetStderr(), Text: string(c.GetData())}
			end.Lines = append(end.Lines[max(0, len(end.Lines)+1-linesShown):], line)
		case len(end.Notices) < noticesShown:
			end.Notices = append(end.Notices, string(c.GetData()))
		}
	}
	if errors.Is(err, io.EOF) {
		return end, nil
	}
	return end, err
}
