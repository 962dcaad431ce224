package restore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden/api"
)

// outdatedMax limits the outdated secrets and configs that the cluster's record lists. The report
// has them all.
const outdatedMax = 1_000

// settings lists, for the two kinds whose records mostly change by themselves, the fields that a
// person sets.
var settings = map[api.Kind][]string{
	api.Kind_KIND_CLUSTER: {"cert_expiry_seconds", "autolock", "auto_unlock", "backup_recipients", "address_pools", "data_path_port", "placement_strategy",
		"audit_retention_seconds", "oidc_issuers", "default_quotas", "trust_domain", "identity_ttl_seconds", "identity_issuer",
		"heartbeat_seconds"},
	api.Kind_KIND_NODE: {"availability", "labels", "added_addresses"},
}

// noise lists the fields whose changes are no loss, or are reported in other words.
var noise = []string{"keys", "next_keys", "update_state", "current_version", "generated", "recipe", "platforms", "charter_entries", "charter_pin",
	"issued_key", "issued_for", "issued_until", "removed_keys", "egress_entries"}

// outdatedFiles returns the secrets and configs of the backup that got another value afterwards,
// and those that an earlier restore has left outdated.
func (r *restorer) outdatedFiles() []*api.OutdatedFile {
	v := r.seed.View()
	changed := func(f *fate) bool { return f.removed || f.touched("current_version") }
	var outdated []*api.OutdatedFile
	for _, f := range r.Later.order {
		if file := v.File(f.ID); file != nil && changed(f) {
			outdated = append(outdated, &api.OutdatedFile{Id: file.Id, Version: file.CurrentVersion})
		}
	}
	for _, earlier := range v.Outdated() {
		if !slices.ContainsFunc(outdated, func(o *api.OutdatedFile) bool { return o.Id == earlier.Id }) {
			outdated = append(outdated, earlier)
		}
	}
	return outdated
}

// listLosses reports each object whose changes the restore has not repeated.
func (r *restorer) listLosses() {
	v := r.seed.View()
	for _, f := range r.Later.order {
		lose := func(format string, args ...any) { r.Lost = append(r.Lost, f.String()+" "+fmt.Sprintf(format, args...)) }
		known := r.backup.Object(f.Kind, f.ID) != nil
		push, mend := r.pushFor(f), ""
		if push != "" {
			mend = "; " + push + " brings the change back"
		}
		switch {
		case f.Kind == api.Kind_KIND_EXPOSURE || f.Kind == api.Kind_KIND_TOMBSTONE || f.Kind == api.Kind_KIND_SECRET_VERSION || f.Kind == api.Kind_KIND_CONFIG_VERSION:
		case f.removed && f.Kind == api.Kind_KIND_VOLUME && v.Object(f.Kind, f.ID) != nil:
			lose("on node %s was removed with its data, but its record is back", f.value("hostname"))
		case f.removed:
		case !known && f.Kind == api.Kind_KIND_NODE && push != "":
			lose("joined: after %s, run `wardenctl swarm leave --force` on it, "+
				"which stops its tasks and deletes its keys, and join it again with --guard", push)
		case !known && f.Kind == api.Kind_KIND_NODE:
			lose("joined: run `wardenctl swarm leave --force` on it, " +
				"which stops its tasks and deletes its keys, and join it again")
		case !known && f.Kind == api.Kind_KIND_VOLUME:
			lose("was created on node %s: its data is still there, but tasks do not follow it until you run `wardenctl volume confirm`", f.value("hostname"))
		case !known && slices.ContainsFunc(v.Candidates(f.Kind, f.name), func(id string) bool { return r.Later.of(f.Kind, id) != nil }):
			lose("was removed and created again: the cluster has the older one%s", mend)
		case !known:
			lose("was created%s", mend)
		case v.Object(f.Kind, f.ID) != nil:
			if maker := v.Maker(f.name); maker != nil && f.Kind == api.Kind_KIND_SECRET {
				mend = "; job " + maker.Spec.Name + " renews it after the resume"
			}
			if f.touched("current_version") {
				lose("was rotated to version %s, and is back at version %d%s",
					f.value("current_version"), v.File(f.ID).GetCurrentVersion(), cmp.Or(mend, ": rotate it again"))
			}
			if f.touched("charter_pin") {
				lose("got signed changes, up to entry %s%s", f.value("charter_entries"), mend)
			}
			if changes := f.lostChanges(); changes != "" {
				lose("was changed: %s", changes)
			}
		}
	}
	slices.Sort(r.Lost)
}

// lostChanges names the changed fields, each with its last value if the audit log has that value.
func (f *fate) lostChanges() string {
	var changes []string
	for _, name := range f.changed {
		if only := settings[f.Kind]; slices.Contains(noise, name) || only != nil && !slices.Contains(only, name) {
			continue
		}
		if on := f.value(name) != ""; name == "autolock" && on || name == "auto_unlock" && !on {
			continue // The restore has repeated this change.
		}
		if values := f.fields[name]; len(values) > 0 && name != "labels" {
			name += "=" + strings.Join(values, ",")
		} else if f.Kind == api.Kind_KIND_ZONE {
			name += "=none" // The records of a zone have all its values.
		}
		changes = append(changes, name)
	}
	return strings.Join(append(changes, f.egressChanges()...), ", ")
}

// egressChanges names the entries in which a zone's last egress list differs from the backup's.
func (f *fate) egressChanges() (changes []string) {
	for _, name := range slices.Sorted(maps.Keys(egressSigns)) {
		entries := slices.DeleteFunc(slices.Sorted(maps.Keys(f.egress)), func(entry string) bool { return f.egress[entry] != egressSigns[name] })
		if len(entries) > 0 {
			changes = append(changes, name+"="+strings.Join(entries, ","))
		}
	}
	return changes
}

// warn reports what can keep nodes from returning, lose data, or let a thief back in.
func (r *restorer) warn() {
	add := func(format string, args ...any) { r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...)) }
	self, cluster := r.Manager, r.Later.of(api.Kind_KIND_CLUSTER, r.backup.Cluster().Id)
	if !r.Later.stayedManager(self.Id) {
		add("%s stopped being a manager after the backup, so nodes accept this manager only if they find it with --discovery. The other nodes must join again", self.Hostname)
	}
	if cluster.touched("root") {
		add("the root CA was replaced after the backup, and the old root is back. Nodes that have the new root must join again. If the old root was compromised, first run `wardenctl swarm ca --rotate`")
	} else if cluster.touched("issuing_ca") {
		add("the issuing CA was replaced after the backup. The cluster cannot distrust an issuing CA that it does not know: after the resume, run `wardenctl swarm ca --rotate`")
	}
	if len(r.backup.VolumesByNode(self.Id)) > 0 {
		add("%s had volumes, and a backup has no data of volumes. Unless this host has that data, their tasks start with empty volumes; `wardenctl volume ls` lists them", self.Hostname)
	}
	for _, n := range r.LeftBehind {
		var names []string
		for _, volume := range r.backup.VolumesByNode(n.Id) {
			names = append(names, volume.Name)
		}
		if len(names) > 0 {
			add("%s is left behind with the data of these volumes: %s. "+
				"At the resume, their tasks start on other nodes with empty volumes, "+
				"unless you run `wardenctl zone update --lost-volume wait ZONE` first", n.Hostname, strings.Join(names, ", "))
		}
	}
	if len(r.seed.View().Cluster().BackupRecipients) == 0 {
		add("the backup keys were replaced after the backup, so the restored cluster has none. Run `wardenctl backup key`")
	}
	unguarded := ""
	if len(r.Guarded) > 0 {
		unguarded = " outside guarded zones,"
	}
	stolen := map[string][]string{} // the names of secrets, by node ID
	for _, f := range r.Later.order {
		if f.Kind == api.Kind_KIND_EXPOSURE {
			stolen[f.value("node")] = append(stolen[f.value("node")], f.name)
		}
	}
	for _, f := range r.Later.order {
		if !r.stolenSince(f) {
			continue
		}
		names := stolen[f.ID]
		for _, e := range r.backup.ExposuresByNode(f.ID) {
			names = append(names, e.SecretName)
		}
		slices.Sort(names)
		if r.wasManager(f) {
			add("manager %s was removed as compromised, and knew every secret and key of the backup. "+
				"Rotate all secrets%s and the root CA", cmp.Or(f.name, f.ID), unguarded)
		} else if push := r.pushFor(f); push != "" {
			add("node %s was removed as compromised, and had the key of zone %s. %s brings back what the signers have done since. "+
				"If they have not replaced the key and the secrets yet, run `wardenctl zone rotate-key` after the resume",
				cmp.Or(f.name, f.ID), f.zones[0], push)
		} else if len(names) > 0 {
			add("node %s was removed as compromised. Before the resume, rotate the secrets that it had: %s", cmp.Or(f.name, f.ID), strings.Join(slices.Compact(names), ", "))
		}
	}
}

// warnOfIssuer reports that the restore could not replace the issuing CA.
func (r *restorer) warnOfIssuer(c *api.Cluster, cause error) {
	r.Warnings = append(r.Warnings, fmt.Sprintf("the issuing CA of the backup is still in use (%v). Nodes refuse that CA if it was replaced after the backup. Start the daemon, then %s",
		cause, c.HowToRotateIssuing()))
}
