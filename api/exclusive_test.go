package api_test

import (
	"strings"
	"testing"
	"time"

	"warden/api"
)

func TestNoLeaseForAWriterOfACIFSShare(t *testing.T) {
	nfs := map[string]string{"type": "nfs", "device": ":/db", "o": "addr=nas"}
	cifs := map[string]string{"type": "cifs", "device": "//nas/db", "o": "guest"}
	for name, c := range map[string]struct {
		options           map[string]string
		lease             time.Duration
		readOnly, refused bool
	}{
		"a writer":        {options: cifs, lease: time.Minute, refused: true},
		"a reader":        {options: cifs, lease: time.Minute, readOnly: true},
		"without a lease": {options: cifs},
		"NFS":             {options: nfs, lease: time.Minute},
	} {
		mount := &api.Mount{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data", ReadOnly: c.readOnly, DriverOptions: c.options}
		spec := &api.ServiceSpec{Task: &api.TaskSpec{Exclusive: true, LeaseNs: int64(c.lease), Mounts: []*api.Mount{mount}}}
		err := spec.CheckExclusive()
		if (err != nil) != c.refused || c.refused && !strings.Contains(err.Error(), "CIFS") {
			t.Errorf("%s: CheckExclusive() = %v, want a refusal: %t", name, err, c.refused)
		}
	}
}
