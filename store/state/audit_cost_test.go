package state_test

import (
	"fmt"
	"runtime"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
)

// TestAuditRecordLeavesLittleGarbage holds the rate of audited writes without a clock. If the CPU
// limits that rate, most of the time goes into allocation and garbage collection.
func TestAuditRecordLeavesLittleGarbage(t *testing.T) {
	const updates, most = 256, 1024
	// Both states have the same IDs, because the IDs decide the shape and the cost of an index.
	start := newWorldOf(t, warden.AuditVersion-1)
	allocated := func(version uint32) (bytes int64) {
		w := *start
		w.s = restored(t, start.s)
		raise := store.Command(store.System("test", ""), put(w.s.View().Cluster(), func(c *api.Cluster) { c.ApplyVersion = version }))
		raise.RequestId = "raise"
		allocatedBy(t, w.s, w.index+1, raise)
		for n := range uint64(updates) {
			cmd := store.NamedCommand("update service", store.System("test", ""), put(w.s.View().Service(w.web.Id), func(s *api.Service) {
				s.Spec.Task.Image, s.Spec.Task.Env = fmt.Sprint("web:", n), []string{"MODE=production", fmt.Sprint("BUILD=", n)}
			}))
			cmd.RequestId = fmt.Sprint("request", n)
			bytes += allocatedBy(t, w.s, w.index+2+n, cmd)
		}
		return bytes / updates
	}
	plain, audited := allocated(warden.AuditVersion-1), allocated(warden.AuditVersion)
	if t.Logf("an update allocates %d bytes without its record and %d with it", plain, audited); audited-plain > most {
		t.Errorf("the record of an update allocates %d bytes, want at most %d", audited-plain, most)
	}
}

func allocatedBy(t *testing.T, s *state.State, index uint64, cmd *api.Command) int64 {
	data, err := proto.Marshal(cmd)
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r, _ := s.Apply(index, data)
	runtime.ReadMemStats(&after)
	if r.GetCode() != "" {
		t.Fatal(r)
	}
	return int64(after.TotalAlloc - before.TotalAlloc)
}
