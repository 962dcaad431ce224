package agent_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
)

// A receiver that is away delays an eviction by a second, and a leave by ten.
func TestLogsOfANodeThatGoes(t *testing.T) {
	for name, row := range map[string]struct {
		goes func(*host, api.SessionClient) error
		want time.Duration
	}{
		"leave": {func(h *host, _ api.SessionClient) error { return h.StopAll(h.t.Context()) }, 10 * time.Second},
		"eviction": {func(h *host, client api.SessionClient) error {
			_, err := client.Evict(h.t.Context(), &api.EvictRequest{NodeId: self})
			return err
		}, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t)
			h.start()
			client := <-h.clients
			if _, err := assign(t, client, &api.AssignmentSet{Sequence: 1, Complete: true, Zone: "default",
				TaskPolicy: &api.TaskPolicy{LogForward: "journald"}, PutTasks: []*api.Task{put("host", 'a')}}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			start := time.Now()
			if err := row.goes(h, client); err != nil || time.Since(start) != row.want {
				t.Errorf("%s = %v after %v, want %v", name, err, time.Since(start), row.want)
			}
			if got := h.LostLogs(); len(got) != 1 || !strings.HasPrefix(got[0], "journald may lack the last lines") {
				t.Errorf("after the %s, LostLogs() = %q, want a warning about journald", name, got)
			}
		})
	}
}
