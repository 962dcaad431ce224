package state

import (
	"cmp"
	"slices"

	"warden"
	"warden/api"
)

// This file finds the secrets and the makers that the restore of a volume affects. A database keeps
// its passwords in its volume, so a restore brings older passwords back.

// VolumeSecrets returns the secrets of the services that use the volume, sorted by name.
func (v *View) VolumeSecrets(volume *api.Volume) []*api.Secret {
	return volumeSecrets(v.txn(), volume, v.ApplyVersion())
}

// VolumeMakers returns the jobs with a seed that make or use one of the VolumeSecrets.
func (v *View) VolumeMakers(volume *api.Volume) []*api.Service {
	return seededMakers(v.txn(), v.VolumeSecrets(volume))
}

func volumeSecrets(db source, volume *api.Volume, version uint32) (secrets []*api.Secret) {
	node := first[*api.Node](db, api.Kind_KIND_NODE, byID, volume.GetNodeId())
	for _, slot := range slotsOn(db, node, version)[volume.GetName()] {
		for _, r := range slot.GetSpec().GetSecrets() {
			if s := first[*api.Secret](db, api.Kind_KIND_SECRET, byID, r.GetSecretId()); s != nil {
				secrets = append(secrets, s)
			}
		}
	}
	slices.SortFunc(secrets, func(a, b *api.Secret) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return slices.CompactFunc(secrets, func(a, b *api.Secret) bool { return a.GetId() == b.GetId() })
}

func seededMakers(db source, secrets []*api.Secret) (jobs []*api.Service) {
	seen := map[string]bool{}
	for _, secret := range secrets {
		for _, s := range append(list[*api.Service](db, api.Kind_KIND_SERVICE, bySecret, secret.GetId()), makerOf(db, secret.GetName())) {
			if s.GetSpec().GetTask().GetMakes().GetSeed() != "" && !seen[s.GetId()] {
				seen[s.GetId()], jobs = true, append(jobs, s)
			}
		}
	}
	return jobs
}

// distrustRestored marks the makers of a restored volume, and reopens the thefts that ended after
// the archive was made. It starts no round, because the caller may lack the right to run the job.
// archivedNs is 0 if the archive's time is unknown.
func distrustRestored(x *tx, volume *api.Volume, archivedNs int64) {
	for _, job := range seededMakers(x.txn, volumeSecrets(x.txn, volume, x.version())) {
		r := api.Clone(job.GetRounds())
		r.Serial++
		r.VolumeRestored = true
		setRounds(x, job, r)
	}
	for _, id := range passwordsIn(x, volume) {
		for _, e := range list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, bySecret, id) {
			endedSince := e.GetTheft() == nil && e.GetMeta().GetUpdatedNs() > archivedNs
			if endedSince && !e.GetNotConfidential() && mayReturn(x, e) {
				reopenTheft(x, e)
			}
		}
	}
}

// passwordsIn returns the IDs of the secrets that a server may keep in the volume. These are the
// server's own secrets, and those of the services that share a network with it.
func passwordsIn(x *tx, volume *api.Volume) (ids []string) {
	for _, slot := range slotsOn(x.txn, x.node(volume.GetNodeId()), x.version())[volume.GetName()] {
		ids = append(ids, secretIDs(slot.GetSpec())...)
		for _, network := range slot.GetSpec().NetworkIDs() {
			for client := range each[*api.Service](x.txn, api.Kind_KIND_SERVICE, byNetwork, network) {
				ids = append(ids, secretIDs(client.GetSpec().GetTask())...)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// mayReturn reports whether the exposure is of a stolen value that a restored volume could revive.
func mayReturn(x *tx, e *api.Exposure) bool {
	return x.version() >= warden.MakerLoginsVersion && x.find(api.Kind_KIND_SECRET, e.GetSecretId()) != nil &&
		as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, e.GetNodeId())).GetCompromised()
}

// reopenTheft lists a stolen value again. A certificate stays revoked, whatever the volume holds.
func reopenTheft(x *tx, e *api.Exposure) {
	thief, next := as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, e.GetNodeId())), api.Shallow(e)
	next.Theft = theftOf(x, e, thief)
	if next.Theft != nil && next.Theft.Leaf == nil {
		x.mark(api.Kind_KIND_EXPOSURE, next)
	}
}
