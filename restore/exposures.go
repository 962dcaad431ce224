package restore

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"warden/api"
	"warden/store"
)

// repeatThefts marks the nodes that were removed before the backup, and found to be compromised
// after it. It must precede repeatRemovals, which forgets the registry logins of unmarked nodes.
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
	return r.applyAll(ops)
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
		// A thief's values count even if the node joined after the backup, and so has no tombstone.
		if v.Tombstone(e.NodeId).GetCompromised() || r.Later.of(api.Kind_KIND_TOMBSTONE, e.NodeId).value("compromised") != "" {
			e.Theft = &api.Theft{Hostname: f.value("hostname")}
		}
		if (present || e.Theft != nil) && (!f.removed || hasVersion) || hasVersion && v.Tombstone(e.NodeId) != nil {
			ops = append(ops, store.Put(e, 0))
		}
	}
	return r.applyAll(ops)
}
