package backupfile_test

import (
	"io"
	"strconv"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/state/backupfile"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
	"warden/test/backuptest"
)

func TestRealStatesAreFarFromTheLimit(t *testing.T) {
	if got := backupfile.MemoryPerByte(t, backuptest.Filled(t, 1000, 100).View().Write); got > backupfile.MemoryPerByteMax/2 {
		t.Errorf("an ordinary cluster takes %.1f bytes of memory for each byte, want at most half of %d", got, backupfile.MemoryPerByteMax)
	}
	// Even a cluster with nothing but the densest services stays below the limit.
	for name, fill := range map[string]func(*api.ServiceSpec){
		"ports": func(s *api.ServiceSpec) {
			for i := range uint32(warden.PortsMax) {
				s.Ports = append(s.Ports, &api.PortConfig{Target: i + 1, Published: i + 1})
			}
		},
		"words": func(s *api.ServiceSpec) { s.Task.Command = append(make([]string, warden.CommandArgsMax-1), "x") },
		"mounts": func(s *api.ServiceSpec) {
			for i := range int64(256) {
				s.Task.Mounts = append(s.Task.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_TMPFS, Target: "/" + strconv.FormatInt(i, 36)})
			}
		},
	} {
		s := storetest.Service("s", "z")
		fill(s.Spec)
		write := func(w io.Writer) error {
			return state.WriteSnapshot(w, store.Wrap(s), store.Wrap(storetest.Task(s, 1)))
		}
		if got := backupfile.MemoryPerByte(t, write); got > backupfile.MemoryPerByteMax {
			t.Errorf("a service full of %s takes %.1f bytes of memory for each byte, want at most %d", name, got, backupfile.MemoryPerByteMax)
		}
	}
}
