package nodes

import (
	"fmt"
	"slices"
	"time"

	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/guarded"
	"warden/control/internal/report"
	"warden/store"
)

// This file lists what the host of a removed node had besides its secrets. A new kind of key or
// credential on nodes needs a line here.

// credentials collects the lines of the report.
type credentials []*api.HostCredential

func (c *credentials) add(name, state string) {
	*c = append(*c, &api.HostCredential{Name: name, State: state})
}

// hostCredentials lists the credentials of an evicted host, and says what has become of each. seen
// are the secret versions that the host had. seesTokens says whether v has the zone's tokens. Pure.
func hostCredentials(v *store.View, e *eviction, seen []*api.Exposure, seesTokens bool, now time.Time) []*api.HostCredential {
	var c credentials
	c.add("node key and certificate", "refused by the cluster. Programs outside the cluster need a new list from `wardenctl swarm ca crl`")
	c.add("tunnel key", "refused by each node that has heard of the removal")
	switch {
	case e.knew:
		c.add("join tokens and invitations", "all revoked")
	case !seesTokens:
		c.add("join tokens", "those of zone "+e.node.Zone+" are revoked. Ask a maintainer to check `wardenctl swarm token ls` for others")
	case len(e.revoked) > 0:
		c.add("join tokens", "revoked: "+report.Some(TokenIDs(e.revoked)))
	default:
		c.add("join tokens", "nothing to revoke, because none of zone "+e.node.Zone+" was still valid")
	}
	for _, registry := range registries(seen) {
		c.add("login for "+registry, "valid until you change the password at the registry")
	}
	if guarded.FirstGuarded(v, e.node.Zone) != "" {
		c.add("key of zone "+e.node.Zone, "valid until an owner runs `wardenctl zone rotate-key`")
	}
	if e.knew {
		c.addManagerKeys(v.Cluster(), v.ManagerKeys(e.tombstone), e.index)
	} else {
		c.addTaskData(e)
		c.addTokens(v.Cluster(), e)
	}
	c.addCompany(v, e.tombstone, now)
	c.add("files of the host", "unknown to the cluster, and still valid: "+hostFiles(e.knew))
	return c
}

// hostFiles names the credentials that a host can have without the cluster's knowledge.
func hostFiles(manager bool) string {
	if manager {
		return "credentials for discovery, for receivers of logs and for the unlock program, the key in --tls-key, " +
			"a backup key or root key file that was used there, operators' contexts and Docker folders"
	}
	return "credentials for discovery and for receivers of logs, operators' contexts and Docker folders"
}

func (c *credentials) addTaskData(e *eviction) {
	var services, identified []string
	for _, t := range e.tasks {
		if services = append(services, t.ServiceName); t.GetSpec().GetIdentity() != nil {
			identified = append(identified, t.ServiceName)
		}
	}
	// The cluster keeps only the last few tasks of a service.
	lately := func(names []string) string {
		if slices.Sort(names); len(names) == 0 {
			return ""
		}
		return ". The node's last tasks belonged to " + report.Some(slices.Compact(names))
	}
	if e.tombstone.HadIdentity {
		c.add("identities of tasks", "valid until they expire, or until the workload CA is replaced and no program trusts the old one"+
			lately(identified))
	}
	// The tasks of a removed node are soon forgotten.
	if len(services) > 0 || markedLate(e.tombstone) {
		c.add("settings of tasks", "a password in a variable, a config or the options of a volume is valid until you change it"+lately(services))
	}
}

// addTokens adds a line if the host may have had tokens. The tasks of a removed node are soon
// forgotten, so the line does not depend on them.
func (c *credentials) addTokens(cluster *api.Cluster, e *eviction) {
	if !e.tombstone.HadIdentity || len(cluster.GetWorkloadCa().TokenKeys()) == 0 {
		return
	}
	var audiences []string
	for _, t := range e.tasks {
		audiences = append(audiences, t.GetSpec().GetIdentity().GetAudiences()...)
	}
	state := "valid for up to an hour, or until their verifiers have the keys that remain after the rotation of the workload CA. " +
		"Revoke the sessions that a cloud or Vault has granted for them"
	if slices.Sort(audiences); len(audiences) > 0 {
		state += ". The node's last tasks had tokens for " + report.Some(slices.Compact(audiences))
	}
	c.add("tokens of tasks", state)
}

func (c *credentials) addManagerKeys(cluster *api.Cluster, had *api.ManagerKeys, removedAt uint64) {
	replaced := "replaced"
	if cluster.GetRotatedIndex() < removedAt {
		replaced = "not replaced yet"
	}
	switch state := stateOfRoots(cluster, had.GetRoots()); {
	case state == rootInUse && cluster.GetRootPlace() == api.RootPlace_ROOT_PLACE_STATE:
		c.add("root CA key", "valid until you run `wardenctl swarm ca --rotate`")
	case state != rootsUntrusted:
		c.add("root CA key", "still valid: "+state.step(cluster))
	}
	if hadOldRoot(cluster, had) {
		c.add("earlier root CA key", "valid for each program outside the cluster that still trusts an earlier root")
	}
	if len(had.GetHsmRoots()) > 0 {
		c.add("PIN and access to the HSM", "valid until you change them at the HSM")
	}
	if cluster.GetIssuingExposed() {
		c.add("issuing CA key", "valid until you replace the issuing CA")
	} else {
		c.add("issuing CA key", replaced)
	}
	c.add("cluster keyset", replaced)
	if len(cluster.GetAuditKeys()) > 0 {
		c.add("audit key", replaced)
	}
	if len(cluster.GetApiCaCert()) > 0 {
		c.add("API CA key", replaced+". Each Docker folder trusts the old key until it is exported again")
	}
	if cluster.GetWorkloadCa() != nil {
		c.add("workload CA key", "valid for any identity until `wardenctl identity status` shows that the rotation has ended, "+
			"and afterwards against each task that `wardenctl status` lists")
	}
	if len(cluster.GetWorkloadCa().TokenKeys()) > 0 {
		c.add("key for the tokens of tasks", "valid for any token until the verifiers have the keys that remain after that rotation. "+
			"Revoke the sessions that a cloud or Vault has granted until then")
	}
	if hadUnlockKey(cluster, had) {
		c.add("unlock key", "if it was entered on that host, valid until you run `wardenctl swarm unlock-key --rotate`")
	}
	c.add("settings of all services", "a password in a variable, a config or the options of a volume is valid until you change it")
}

// registries returns the registries of the logins among the exposures, sorted.
func registries(seen []*api.Exposure) (names []string) {
	for _, e := range seen {
		if e.Registry != "" {
			names = append(names, e.Registry)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// exportAgain returns an instruction that names the operators whose Docker folders have stopped
// working with the removal of a manager, or nil.
func exportAgain(v *store.View) []string {
	owners := clusterhealth.FolderOwners(v.Cluster(), v.Operators(), time.Now())
	if owners == "" {
		return nil
	}
	return []string{"export each login again, because it still trusts the removed manager. " +
		"Run `wardenctl whoami --context CONTEXT` first. Then run `wardenctl context export CONTEXT FILE` for a file such as CI's, or " +
		"`wardenctl context export --docker CONTEXT FOLDER` for a Docker folder, which has stopped working. Tell these operators: " + owners}
}

// foldersAtStake returns a warning for the demotion of a manager, which usually precedes its
// removal, or nil.
func foldersAtStake(v *store.View, n *api.Node) []string {
	owners := clusterhealth.FolderOwners(v.Cluster(), v.Operators(), time.Now())
	if owners == "" || !n.WasManager {
		return nil
	}
	return []string{fmt.Sprintf("a later removal of %s replaces the API CA, "+
		"and the Docker folders of these operators then need a new export: %s", n.Hostname, owners)}
}

// StaleFolders names the keys that were exported before the
// last removal of a manager. A new export replaces such a key. A static key stays the same, so the
// cluster cannot tell whether its folder is up to date. Pure.
func StaleFolders(v *store.View, now time.Time) []string {
	var removed int64
	for _, t := range v.Tombstones() {
		if t.WasManager {
			// Marking a removed manager as compromised replaces the keys again.
			removed = max(removed, t.RemovedNs, t.GetMeta().GetUpdatedNs())
		}
	}
	var stale []string
	for _, o := range v.Operators() {
		for _, k := range o.Keys {
			if k.ParentId != "" && k.IssuedNs < removed && k.ExpiresNs > now.UnixNano() {
				stale = append(stale, o.Name+" (key "+k.Id+")")
			}
		}
	}
	slices.Sort(stale)
	return stale
}
