package dockerapi

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/dockerspec"
	"warden/store"
	"warden/store/storetest"
)

func TestOldClientsKeepTheOptionsOfMounts(t *testing.T) {
	current := &api.ServiceSpec{Name: "web", Task: &api.TaskSpec{Image: testImage, Mounts: []*api.Mount{
		{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data", Subpath: "public"},
		{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv", Target: "/srv", NonRecursive: true},
		{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/opt", Target: "/opt", ReadOnly: true, WritableBelow: true},
	}}}
	for _, c := range []struct {
		minor   int
		volume  string
		subpath string
		binds   [2]bool // NonRecursive of /srv, and WritableBelow of /opt
	}{
		{39, "data", "public", [2]bool{true, true}}, {41, "data", "public", [2]bool{false, true}},
		{44, "data", "public", [2]bool{}}, {45, "data", "", [2]bool{}}, {44, "other", "", [2]bool{}},
	} {
		posted := wireSpec{ServiceSpec: dockerspec.FormatServiceSpec(current, false)}
		mounts := posted.TaskTemplate.ContainerSpec.Mounts
		mounts[0].Source, mounts[0].VolumeOptions, mounts[1].BindOptions, mounts[2].BindOptions = c.volume, nil, nil, nil
		slices.Reverse(mounts)
		spec, _ := dockerspec.ParseService(posted.fromVersion(c.minor, current), current, dockerspec.Options{})
		got := map[string]*api.Mount{}
		for _, m := range spec.Task.Mounts {
			got[m.Target] = m
		}
		if got["/data"].Subpath != c.subpath || [2]bool{got["/srv"].NonRecursive, got["/opt"].WritableBelow} != c.binds {
			t.Errorf("%+v: the mounts = %v", c, spec.Task.Mounts)
		}
	}
}

func TestAnUpdateWarnsOfAnOldVersionOfASecret(t *testing.T) {
	w := newWorld(t)
	key := swarm.SecretSpec{Annotations: swarm.Annotations{Name: "key"}, Data: []byte("one")}
	ask[any](w.client, "POST /secrets/create", key)
	web := webSpec("web")
	web.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "key"}}
	ask[any](w.client, "POST /services/create", web)
	pinned := api.Clone(w.store.View().ServiceByName("web"))
	pinned.Spec.Task.Secrets[0].Version = 1
	storetest.Propose(t, w.store, store.Put(pinned, pinned.Meta.Version))
	warnings := func() string {
		return strings.Join(ask[swarm.ServiceUpdateResponse](w.client, "POST /services/web/update"+atVersion(w.service("web").Version.Index), web).Warnings, "\n")
	}
	if got := warnings(); got != "" {
		t.Errorf("the warnings while version 1 is the newest = %q, want none", got)
	}
	key.Data = []byte("two")
	ask[any](w.client, "POST /secrets/key/update?version=1", key)
	if got, want := warnings(), "`wardenctl service update --secret-add source=key,target=key,uid=0,gid=0,mode=0444 web`"; !strings.Contains(got, want) {
		t.Errorf("the warnings = %q, want %q", got, want)
	}
}
