package stack

import (
	"testing"

	"warden/api"
)

func TestWritersComeBeforeTheirReaders(t *testing.T) {
	service := func(writes, reads string) *serviceChange {
		return &serviceChange{spec: &api.ServiceSpec{Task: &api.TaskSpec{Mounts: []*api.Mount{
			{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: writes}, {Type: api.MountType_MOUNT_TYPE_VOLUME, Source: reads, ReadOnly: true}}}}}
	}
	backup, db, one, two, maker := service("", "data"), service("data", ""), service("aa", "bb"), service("bb", "aa"), service("", "")
	maker.begins = true
	orderServices([]*serviceChange{backup, db, one, two, maker})
	if got, want := [...]int{db.wave, backup.wave, one.wave, two.wave, maker.wave}, [...]int{1, 2, 3, 3, 4}; got != want {
		t.Errorf("orderServices gives the waves %v, want %v", got, want)
	}
}
