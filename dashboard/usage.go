package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"google.golang.org/grpc"

	"warden/api"
)

// usageReader is an optional method of a Reader. Without it, pages show no usage.
type usageReader interface {
	Usage(context.Context, *api.UsageRequest, ...grpc.CallOption) (grpc.ServerStreamingClient[api.NodeUsage], error)
}

// serveUsage answers with one sample of a service's tasks. The server keeps nothing and asks for
// nothing by itself, so nodes are asked only while a page shows the service.
func (s *Server) serveUsage(w http.ResponseWriter, r *http.Request, _ *scene, sv *api.Service) {
	control, ok := s.cfg.Control.(usageReader)
	if !ok {
		answer(w, http.StatusNotImplemented, refusal{Error: "this dashboard reads no usage"})
		return
	}
	s.relay(w, r, func(ctx context.Context) (any, error) {
		nodes, err := callAll(ctx, control.Usage, &api.UsageRequest{References: []string{sv.GetId()}})
		return usageOf(nodes), err
	})
}

func usageOf(nodes []*api.NodeUsage) usage {
	u := usage{Tasks: map[string]taskUsage{}}
	for _, n := range nodes {
		if n.GetError() != "" {
			u.Notices = append(u.Notices, "the tasks on node "+cmp.Or(n.GetHostname(), n.GetNodeId())+" are not counted: "+n.GetError())
			continue
		}
		for _, t := range n.GetTasks() {
			u.Tasks[t.GetTaskId()] = taskUsage{
				Read: millis(n.GetReadNs()), Memory: t.MemoryBytes, Limit: t.MemoryLimitBytes, Processes: t.Processes,
				Kills: t.GetMemoryKills(), CPU: t.CpuNanos,
				DiskRead: t.DiskReadBytes, DiskWritten: t.DiskWrittenBytes, Received: t.ReceivedBytes, Sent: t.SentBytes,
			}
		}
	}
	slices.Sort(u.Notices)
	u.Notices = u.Notices[:min(len(u.Notices), noticesShown)]
	return u
}
