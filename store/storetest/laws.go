package storetest

import (
	"strings"
	"warden"
	"warden/api"
	"warden/store"
)

// CheckLaws checks the invariants that the state must satisfy after any sequence of commands. t can
// be a *testing.T or a *rapid.T.
func CheckLaws(t interface {
	Fatalf(format string, args ...any)
}, v *store.View) {
	if v.ApplyVersion() >= warden.NetworksVersion {
		checkNetworks(t, v)
	}
	names := map[string]bool{}
	unique := func(kind api.Kind, name string) {
		check := warden.CheckName
		if kind != api.Kind_KIND_ZONE && v.ApplyVersion() >= warden.CapitalsVersion {
			check = warden.CheckNameAnyCase
		}
		if key := kind.String() + strings.ToLower(name); names[key] || check(store.Noun(kind), name) != nil {
			t.Fatalf("a %s has the name %q, which is invalid or not unique", store.Noun(kind), name)
		} else {
			names[key] = true
		}
	}
	for _, z := range v.Zones() {
		unique(api.Kind_KIND_ZONE, z.Name)
	}
	keys := map[string]string{}
	for _, n := range v.Nodes() {
		if v.Zone(n.Zone) == nil {
			t.Fatalf("node %s is in zone %q, which does not exist", n.Id, n.Zone)
		}
		for _, k := range [][]byte{n.KeyHash, n.NextKeyHash, n.JoinKeyHash} {
			if other := keys[string(k)]; len(k) > 0 && other != "" && other != n.Id {
				t.Fatalf("nodes %s and %s share a key", n.Id, other)
			}
			keys[string(k)] = n.Id
		}
	}
	for _, tomb := range v.Tombstones() {
		for _, k := range tomb.KeyHashes {
			if id := keys[string(k)]; id != "" && id != tomb.Id {
				t.Fatalf("node %s has a key of the removed %s", id, tomb.Id)
			}
		}
	}
	for _, token := range v.Tokens() {
		if token.UsesMax > 0 && token.Uses > token.UsesMax {
			t.Fatalf("token %s has %d uses of %d", token.Id, token.Uses, token.UsesMax)
		}
	}
	for _, s := range v.Secrets() {
		unique(api.Kind_KIND_SECRET, s.Name)
		if s.CurrentVersion != 0 && v.SecretVersion(s.Id, s.CurrentVersion) == nil {
			t.Fatalf("secret %s has no current version", s.Id)
		}
		for _, zone := range s.Zones {
			if v.Zone(zone) == nil {
				t.Fatalf("secret %s is for zone %q, which does not exist", s.Id, zone)
			}
		}
		for _, sv := range v.SecretVersions(s.Id) {
			if sv.Version > s.CurrentVersion {
				t.Fatalf("secret version %s is newer than the current one, %d", sv.Id, s.CurrentVersion)
			}
		}
	}
	for _, s := range v.Services() {
		unique(api.Kind_KIND_SERVICE, s.Spec.Name)
		if v.Zone(s.Spec.Task.Zone) == nil {
			t.Fatalf("service %s is for zone %q, which does not exist", s.Id, s.Spec.Task.Zone)
		}
		for _, r := range s.Spec.Task.Secrets {
			if v.Secret(r.SecretId) == nil || r.Version != 0 && v.SecretVersion(r.SecretId, r.Version) == nil {
				t.Fatalf("service %s uses %s@%d, which does not exist", s.Id, r.SecretName, r.Version)
			}
		}
	}
	for _, n := range v.Networks() {
		unique(api.Kind_KIND_NETWORK, n.Name)
	}
	for _, e := range v.Exposures() {
		if e.Theft == nil && e.Fingerprint == nil && v.Node(e.NodeId) == nil && v.SecretVersion(e.SecretId, e.Version) == nil &&
			(e.Registry == "" && v.Secret(e.SecretId) == nil || !v.Tombstone(e.NodeId).GetCompromised()) {
			t.Fatalf("exposure %s has outlived both its node and its secret version", e.Id)
		}
	}
	for _, volume := range v.Volumes() {
		if v.Node(volume.NodeId) == nil || volume.Removing && len(v.TasksByVolume(volume.Id)) > 0 {
			t.Fatalf("volume %s has no node, or is being removed while a task uses it", volume.Id)
		}
	}
	for _, task := range v.Tasks() {
		for i, s := range task.States {
			if i > 0 && (s.State <= task.States[i-1].State || s.TimeNs < task.States[i-1].TimeNs) {
				t.Fatalf("the states of task %s are not in order: %v", task.Id, task.States)
			}
		}
		if n := len(task.States); n > 0 && task.States[n-1].State != task.Status.State {
			t.Fatalf("task %s is %s, and its last state is %v", task.Id, task.Status.State, task.States[n-1])
		}
		for name := range task.Volumes() {
			if task.Holds() && v.Node(task.NodeId) != nil && v.Volume(task.NodeId, name).GetZone() != task.Spec.Zone {
				t.Fatalf("task %s of zone %s has volume %s on node %s, but no volume record matches", task.Id, task.Spec.Zone, name, task.NodeId)
			}
		}
		for _, r := range task.Spec.Secrets {
			if needsRecords(v, task) && v.SecretVersion(r.SecretId, r.Version) == nil {
				t.Fatalf("task %s uses %s@%d, which was removed", task.Id, r.SecretName, r.Version)
			}
			if task.Holds() && v.Node(task.NodeId) != nil && v.Object(api.Kind_KIND_EXPOSURE, store.ExposureID(task.NodeId, r.SecretId, r.Version)) == nil {
				t.Fatalf("task %s is on %s with secret %s, but no exposure records that", task.Id, task.NodeId, r.SecretName)
			}
		}
	}
}

// needsRecords reports whether the secrets and networks of the task must exist.
func needsRecords(v *store.View, task *api.Task) bool {
	return !task.Status.State.Ended() && (task.DesiredState == api.TaskState_TASK_RUNNING || v.ApplyVersion() < warden.HabitsVersion)
}
