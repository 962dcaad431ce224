package docker

import (
	"testing"
	"testing/fstest"

	"github.com/moby/moby/api/types/system"
)

// An engine is unfit if it is rootless or SELinux is enforced on it. With remapped users, the
// highest usable ID follows from /etc/subuid.
func TestReadSecurity(t *testing.T) {
	const ranges = "ann:100000:65536\ndockremap:231072:65536\nwide:400000:1000\nwide:500000:99000\n"
	for _, c := range []struct {
		option, dataDir, enforce string
		want                     facts
	}{
		{"name=apparmor", "/var/lib/docker", "1", facts{}},
		{"name=selinux", "/var/lib/docker", "1", facts{unfit: errSELinux}},
		{"name=selinux", "/var/lib/docker", "0", facts{}},
		{"name=rootless", "/home/ann/.local/share/docker", "0", facts{remapped: true, unfit: errRootless}},
		{"name=userns", "/var/lib/docker/231072.231072", "0", facts{remapped: true, idMax: 65535}},
		{"name=userns", "/var/lib/docker/400000.400000", "0", facts{remapped: true, idMax: 99999}},
		{"name=userns", "/var/lib/docker/7.7", "0", facts{remapped: true}},
	} {
		var got facts
		got.readSecurity(system.Info{SecurityOptions: []string{c.option}, DockerRootDir: c.dataDir},
			fstest.MapFS{"etc/subuid": {Data: []byte(ranges)}, "sys/fs/selinux/enforce": {Data: []byte(c.enforce)}})
		if got != c.want {
			t.Errorf("readSecurity(%s in %s, enforce %s) = %+v, want %+v", c.option, c.dataDir, c.enforce, got, c.want)
		}
	}
}
