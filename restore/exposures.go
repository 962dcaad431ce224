package restore

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"warden/api"
	"warden/internal/keys/fingerprint"
	"warden/store"
)

// repeatThefts records the thefts after the backup whose nodes the backup lacks, because they were
// removed before it or joined after it. It must precede repeatRemovals, which forgets the exposures
// of unmarked nodes.
func (r *restorer) repeatThefts() error {
	var ops []*api.Operation
	for _, t := range r.seed.View().Tombstones() {
		if !t.Compromised && r.Later.of(api.Kind_KIND_TOMBSTONE, t.Id).value("compromised") != "" {
			next := api.Clone(t)
			next.Compromised = true
			ops = append(ops, store.Put(next, t.Meta.Version))
			r.Repeated = append(r.Repeated, fmt.Sprintf("marked the removed node %s (%s) as compromised", t.Hostname, t.Id))
		}
	}
	for _, f := range r.Later.order {
		if !r.stolenSince(f) || r.backup.Node(f.ID) != nil || r.backup.Tombstone(f.ID) != nil {
			continue
		}
		t := r.newcomer(f)
		t.Compromised = true
		ops = append(ops, store.Put(t, 0))
	}
	return r.applyAll(ops)
}

// takeFingerprints makes the fingerprints of the values that were stolen after the backup. It must
// precede repeatRemovals, which may delete those values.
func (r *restorer) takeFingerprints() error {
	ops, err := fingerprint.Due(r.seed.View())
	if err != nil {
		return err
	}
	return r.applyAll(ops)
}

// stolenSince reports whether f is the tombstone of a node that became compromised after the
// backup.
func (r *restorer) stolenSince(f *fate) bool {
	return f.Kind == api.Kind_KIND_TOMBSTONE && f.value("compromised") != "" && !r.backup.Tombstone(f.ID).GetCompromised()
}

// wasManager reports whether the node of the tombstone f has ever been a manager.
func (r *restorer) wasManager(f *fate) bool {
	return r.backup.Node(f.ID).GetWasManager() || r.backup.Tombstone(f.ID).GetWasManager() ||
		f.value("role") == api.Role_ROLE_MANAGER.Word() || r.Later.of(api.Kind_KIND_NODE, f.ID).touched("role")
}

// repeatExposures records the secret versions that nodes got after the backup, so that `status` and
// `node rm --compromised` list them.
func (r *restorer) repeatExposures() error {
	v := r.seed.View()
	var ops []*api.Operation
	for _, f := range r.Later.order {
		if f.Kind != api.Kind_KIND_EXPOSURE || v.Object(f.Kind, f.ID) != nil {
			continue
		}
		e := &api.Exposure{Id: f.ID, NodeId: f.value("node"), SecretId: f.value("secret"), SecretName: f.name}
		// The store's rules compare the version with the exposure's ID, and so catch a bad number.
		e.Version, _ = strconv.ParseUint(f.value("secret_version"), 10, 64)
		if since, err := time.Parse(time.RFC3339, f.value("since")); err == nil {
			e.FirstNs, e.LastNs = since.UnixNano(), since.UnixNano()
		}
		e.Registry = cmp.Or(r.backup.Secret(e.SecretId).GetLogin().GetRegistry(), r.Later.of(api.Kind_KIND_SECRET, e.SecretId).value("registry"))
		// The restore may have brought a version back, and with it the need for a removed exposure.
		// A lost version counts, too, because operators tend to enter its value again.
		present, hasVersion := v.Node(e.NodeId) != nil, v.SecretVersion(e.SecretId, e.Version) != nil
		gone := v.Tombstone(e.NodeId)
		if (present || gone.GetCompromised()) && !f.removed || hasVersion && (present || gone != nil) {
			ops = append(ops, store.Put(e, 0))
		}
	}
	return r.applyAll(ops)
}
