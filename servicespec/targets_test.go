package servicespec_test

import (
	"testing"

	"warden/api"
	"warden/servicespec"
)

// Only a target that an older node cannot provide keeps a service off such nodes.
func TestTargetsOnOlderNodes(t *testing.T) {
	for _, c := range []struct {
		secret, config string
		isNew          bool
	}{
		{"key", "/app.conf", false}, {"/run/secrets/key", "/memory/app.conf", false}, {"./key", "/data.conf", false},
		{"app/key", "/app.conf", true}, {"/run/secrets/app/key", "/app.conf", true}, {"/etc/key", "/app.conf", true}, {"key", "/data/app.conf", true},
	} {
		task := &api.TaskSpec{Secrets: []*api.SecretReference{{Target: c.secret}}, Configs: []*api.SecretReference{{Target: c.config}},
			Mounts: []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Target: "/data"}, {Type: api.MountType_MOUNT_TYPE_TMPFS, Target: "/memory"}}}
		servicespec.Normalize(&api.ServiceSpec{Task: task})
		if got := task.NewSetting(); (got != "") != c.isNew {
			t.Errorf("NewSetting(a secret at %s and a config at %s) = %q, want a setting: %t", c.secret, c.config, got, c.isNew)
		}
	}
}
