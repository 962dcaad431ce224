package state

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/lazy"
	"warden/internal/namelist"
	"warden/taskspec"
)

// rulePut checks the change of a record from old to next, and fills in the fields of next that the
// rules maintain. old is nil for a new record.
func rulePut(x *tx, kind api.Kind, old, next Record) error {
	if err := ruleOwnedNames(x, old, next); err != nil {
		return err
	}
	switch n := next.(type) {
	case *api.Cluster:
		err := ruleCluster(x, as[*api.Cluster](old), n)
		if err == nil {
			rulePastKeys(x, as[*api.Cluster](old), n)
		}
		return err
	case *api.Node:
		return ruleNode(x, as[*api.Node](old), n)
	case *api.Tombstone:
		err := ruleTombstone(x, as[*api.Tombstone](old), n)
		if err == nil {
			ruleManagerKeys(x, as[*api.Tombstone](old), n)
			ruleTheft(x, as[*api.Tombstone](old), n)
			exposeCompanyCA(x, as[*api.Tombstone](old), n)
		}
		return err
	case *api.Zone:
		return ruleZone(x, as[*api.Zone](old), n)
	case *api.Token:
		return ruleToken(x, as[*api.Token](old), n)
	case *api.Service:
		return ruleService(x, as[*api.Service](old), n)
	case *api.Task:
		return ruleTask(x, as[*api.Task](old), n)
	case *api.Secret:
		return ruleSecret(x, kind, as[*api.Secret](old), n)
	case *api.SecretVersion:
		return ruleSecretVersion(x, kind, as[*api.SecretVersion](old), n)
	case *api.Network:
		return ruleNetwork(x, as[*api.Network](old), n)
	case *api.Volume:
		return ruleVolume(x, as[*api.Volume](old), n)
	case *api.Operator:
		return ruleOperator(x, as[*api.Operator](old), n)
	case *api.CharterItem:
		return ruleCharterItem(x, as[*api.CharterItem](old), n)
	case *api.Exposure:
		if old == nil && x.restores() && x.version() >= warden.RestoredExposuresVersion {
			return ruleRestoredExposure(x, n)
		}
	}
	return warden.Errorf(warden.CodeDenied, "", "a %s cannot be written by a command: the managers maintain these records themselves", Noun(kind))
}

// ruleDelete checks that old may be removed, and removes the records that depend on it.
func ruleDelete(x *tx, kind api.Kind, old Record) error {
	switch o := old.(type) {
	case *api.Node:
		return ruleDeleteNode(x, o)
	case *api.Zone:
		return ruleDeleteZone(x, o)
	case *api.Token, *api.Service:
		return nil
	case *api.Task:
		return ruleDeleteTask(x, o)
	case *api.Secret:
		return ruleDeleteSecret(x, kind, o)
	case *api.SecretVersion:
		return ruleDeleteSecretVersion(x, kind, o)
	case *api.Network:
		return ruleDeleteNetwork(x, o)
	case *api.Volume:
		return ruleDeleteVolume(o)
	case *api.Operator:
		return ruleDeleteOperator(x, o)
	case *api.CharterItem:
		if strings.HasPrefix(o.GetId(), CharterSpecID(o.GetZone(), nil)) {
			return nil
		}
	}
	return warden.Errorf(warden.CodeDenied, "", "a %s cannot be removed", Noun(kind))
}

// as converts the record to type T. It returns nil if r is nil or has another type.
func as[T Record](r Record) T {
	t, _ := r.(T)
	return t
}

// frozen returns an error if next differs from old in a field that must not change. reset receives
// a copy of next and must set the fields that may change back to their old values.
func frozen[T Record](old, next T, reset func(copy T)) error {
	c := api.Clone(next)
	reset(c)
	setMeta(c, old.GetMeta())
	if !proto.Equal(old, c) {
		return invalid("a field that cannot change after creation was changed")
	}
	return nil
}

// room returns CodeTooLarge if the number of records of the kind has reached the limit most.
func (x *tx) room(kind api.Kind, most int) error {
	if x.s.counts[kind]+x.added[kind] >= most {
		return warden.Errorf(warden.CodeTooLarge, "", "a cluster has at most %d %ss", most, Noun(kind))
	}
	return nil
}

func zoneExists(x *tx, name string) error {
	if name == "" || x.zoneNamed(name) == nil {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no zone %+q", warden.Clip(name)), "create the zone first: `wardenctl zone create NAME`")
	}
	return nil
}

// inUse returns CodeInUse with the first few users in its text, or nil if users is empty.
func inUse(users []string) error {
	if len(users) == 0 {
		return nil
	}
	return warden.Errorf(warden.CodeInUse, "", "it is in use by %s: %s", namelist.Plural(len(users), "object", "objects"), someUsers(users))
}

// someUsers lists the first few users for the text of an error.
func someUsers(users []string) string {
	if len(users) > usersShown {
		return strings.Join(users[:usersShown], ", ") + " and others"
	}
	return strings.Join(users, ", ")
}

func ruleCluster(x *tx, old, next *api.Cluster) error {
	if err := checkCluster(next); err != nil {
		return err
	}
	if next.GetApplyVersion() >= warden.ContainersVersion && !next.GetPlacementStrategy().Known() {
		return invalid("the placement strategy is unknown")
	}
	if next.GetApplyVersion() >= warden.SilenceVersion {
		if err := api.CheckHeartbeat(next.GetHeartbeatNs()); err != nil {
			return err
		}
	}
	if next.GetApplyVersion() >= warden.SharesVersion {
		if err := next.GetUnlockShares().Check(next.GetUnlockKeyId()); err != nil {
			return err
		}
	}
	if err := ruleQuotas(next.GetApplyVersion(), old.GetDefaultQuotas(), next.GetDefaultQuotas()); err != nil {
		return err
	}
	if err := ruleShares(x, old, next); err != nil {
		return err
	}
	if err := cmp.Or(checkAutoUnlock(old, next), ruleDataPath(x, old, next), checkRetention(old, next), checkAuditKey(old, next),
		checkAPICA(next), checkBackupRecipients(next), checkWorkloadCA(next), ruleTrustDomain(x, old, next),
		ruleIssuers(x, old, next), ruleCompanyCA(x, old, next)); err != nil {
		return err
	}
	if old == nil {
		if x.cluster() != nil {
			return warden.Errorf(warden.CodeExists, "", "the cluster record exists already")
		}
		next.LeafTtlChangedNs, next.DekChangedNs = 0, x.now
		if next.GetApplyVersion() >= warden.NetworksVersion {
			return rulePools(x, nil, next)
		}
		return nil
	}
	relocked := old.GetAutolock() != next.GetAutolock() || string(old.GetUnlockRecipient()) != string(next.GetUnlockRecipient())
	switch {
	case string(old.GetRootCert()) != string(next.GetRootCert()) && old.GetApplyVersion() < warden.RootsVersion:
		return invalid("the root certificate never changes")
	case next.GetApplyVersion() < old.GetApplyVersion():
		return invalid("the apply version cannot decrease")
	case next.GetRotatedIndex() < old.GetRotatedIndex():
		return invalid("the index of the last rotation cannot decrease")
	case next.GetIssuingGeneration() < old.GetIssuingGeneration() || next.GetKeysetGeneration() < old.GetKeysetGeneration():
		return invalid("generations cannot decrease")
	case next.GetLockGeneration() < old.GetLockGeneration() || next.GetDekGeneration() < old.GetDekGeneration():
		return invalid("the generations of the lock and the DEKs cannot decrease")
	case relocked && next.GetLockGeneration() == old.GetLockGeneration():
		return invalid("changing the lock needs a new lock generation")
	case relocked && next.GetAutolock() && next.GetDekGeneration() == old.GetDekGeneration():
		return invalid("a new unlock key needs a new DEK generation")
	}
	if old.GetApplyVersion() < warden.StolenValuesVersion && next.GetApplyVersion() >= warden.StolenValuesVersion {
		x.after = append(x.after, markEarlierThefts)
	}
	if old.GetApplyVersion() >= warden.RootsVersion {
		if err := checkRoot(old, next); err != nil {
			return err
		}
	}
	markOutdatedTasks(x, old, next)
	next.DekChangedNs = old.GetDekChangedNs()
	if next.GetDekGeneration() != old.GetDekGeneration() {
		next.DekChangedNs = x.now
	}
	next.LeafTtlChangedNs = old.GetLeafTtlChangedNs()
	if next.GetLeafTtlNs() != old.GetLeafTtlNs() {
		next.LeafTtlChangedNs = x.now
	}
	if next.GetApplyVersion() >= warden.NetworksVersion {
		return rulePools(x, old, next)
	}
	return nil
}

func ruleZone(x *tx, old, next *api.Zone) error {
	if err := ruleQuotas(x.version(), old.GetQuotas(), next.GetQuotas()); err != nil {
		return err
	}
	if x.version() >= warden.NetworksVersion {
		if err := checkHostPorts(next.GetHostPorts()); err != nil {
			return err
		}
	}
	if x.version() >= warden.ContainersVersion {
		policy := next.GetTaskPolicy().Values()
		if x.version() < warden.NetworkSharesVersion {
			policy.ShareServers = nil
		}
		if err := policy.Valid(); err != nil {
			return err
		}
	}
	if x.version() >= warden.IdentityVersion {
		if err := taskspec.CheckIdentityPatterns(next.GetTaskPolicy().GetIdentityDns()); err != nil {
			return err
		}
	}
	if err := next.GetTaskPolicy().CheckLogDestinations(); err != nil && x.version() >= warden.LogForwardVersion {
		return err
	}
	if x.version() >= warden.LogForwardVersion && x.version() < warden.NewOptionsVersion && next.GetTaskPolicy().UsesLineFeeds() {
		return warden.Errorf(warden.CodeInvalid, "", "older managers do not support %s", api.LineFeedsOption)
	}
	if err := next.GetTaskPolicy().CheckEgress(); err != nil && x.version() >= warden.EgressVersion {
		return err
	}
	if err := next.CheckAudiences(); err != nil && x.version() >= warden.AudiencesVersion {
		return err
	}
	if x.version() >= warden.OfflineVersion {
		if err := api.CheckOfflineLimit(next.GetOfflineLimitNs()); err != nil {
			return err
		}
	}
	if err := cmp.Or(ruleCloseManagers(x, old, next), ruleGuard(x, old, next)); err != nil {
		return err
	}
	if err := cmp.Or(next.GetTaskPolicy().CheckProtected(), checkOwned(next, x.owners())); err != nil && x.version() >= warden.OwnedVersion {
		return err
	}
	ruleProtected(x, next, nil)
	if old != nil {
		return frozen(old, next, func(c *api.Zone) {
			if x.version() >= warden.GuardVersion {
				c.Guard = old.GetGuard()
			}
			if x.version() >= warden.OwnedVersion {
				c.Owned = old.GetOwned()
			}
			if x.version() >= warden.NetworksVersion {
				c.HostNetworkForbidden, c.HostPorts = old.GetHostNetworkForbidden(), old.GetHostPorts()
			}
			if x.version() >= warden.ContainersVersion {
				c.TaskPolicy = old.GetTaskPolicy()
			}
			if x.version() >= warden.QuotasVersion {
				c.Quotas = old.GetQuotas()
			}
			if x.version() >= warden.OfflineVersion {
				c.OfflineLimitNs = old.GetOfflineLimitNs()
			}
			if x.version() >= warden.LostVolumesVersion {
				c.WaitForLostVolumes = old.GetWaitForLostVolumes()
			}
			if x.version() >= warden.DeployOnManagersVersion {
				c.DeployOnManagers = old.GetDeployOnManagers()
			}
		})
	}
	if next.GetName() != warden.DefaultZone {
		revokeTokensOfZone(x, next.GetName())
	}
	return cmp.Or(
		checkID("the zone's ID", next.GetId()),
		x.unique(api.Kind_KIND_ZONE, next.GetName()),
		x.room(api.Kind_KIND_ZONE, warden.ZonesMax))
}

func ruleDeleteZone(x *tx, old *api.Zone) error {
	name := old.GetName()
	if name == warden.DefaultZone {
		return warden.Errorf(warden.CodeDenied, "", "zone %s cannot be removed", name)
	}
	removeCharter(x, name)
	revokeTokensOfZone(x, name)
	return warden.Hint(inUse(zoneUsers(x, name, true)), "first move or remove the zone's objects, and take away the grants for the zone. "+
		"Back up the volumes before that, because their data does not follow a service or a node to another zone")
}

// zoneUsers names the records that refer to a zone, with or without the operators who have grants.
func zoneUsers(x *tx, name string, operators bool) (users []string) {
	for _, n := range list[*api.Node](x.txn, api.Kind_KIND_NODE, byZone, name) {
		user := "node " + n.GetHostname()
		if n.GetZone() != name {
			user += " (on its way there)"
		}
		users = append(users, user)
	}
	for _, s := range list[*api.Service](x.txn, api.Kind_KIND_SERVICE, byZone, name) {
		users = append(users, "service "+s.GetSpec().GetName())
	}
	for _, kind := range []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG} {
		for _, s := range list[*api.Secret](x.txn, kind, byZone, name) {
			users = append(users, Noun(kind)+" "+s.GetName())
		}
	}
	for _, n := range list[*api.Network](x.txn, api.Kind_KIND_NETWORK, byZone, name) {
		users = append(users, "network "+n.GetName())
	}
	for _, o := range list[*api.Operator](x.txn, api.Kind_KIND_OPERATOR, byZone, name) {
		if operators {
			users = append(users, "operator "+o.GetName())
		}
	}
	if x.version() >= warden.NetworksVersion {
		for s := range every[*api.Service](x.txn, api.Kind_KIND_SERVICE) {
			if slices.ContainsFunc(s.GetPorts(), func(p *api.PortConfig) bool { return slices.Contains(p.GetZones(), name) }) {
				users = append(users, "the ports of service "+s.GetSpec().GetName())
			}
		}
	}
	return users
}

var tokenIDPattern = lazy.Regexp(`^[0-9a-z]{12}$`)

func ruleToken(x *tx, old, next *api.Token) error {
	if old != nil {
		if next.GetRevokedNs() < old.GetRevokedNs() {
			return invalid("a revoked token cannot be restored")
		}
		return frozen(old, next, func(c *api.Token) { c.RevokedNs = old.GetRevokedNs() })
	}
	noteMinter(x, next)
	switch ttl := next.GetExpiresNs() - x.now; {
	case !tokenIDPattern().MatchString(next.GetId()):
		return invalid("its ID is not 12 characters of 0-9 and a-z")
	case next.GetUses() != 0 || next.GetRevokedNs() != 0:
		return invalid("a new token must be unused and not revoked")
	case next.GetExpiresNs() <= 0 || ttl > int64(warden.TokenTTLMax+warden.SkewMax):
		return invalid("its lifetime is out of range")
	}
	if next.GetZone() != "" {
		if err := zoneExists(x, next.GetZone()); err != nil {
			return err
		}
	}
	if next.GetCidr() != "" {
		if _, err := netip.ParsePrefix(next.GetCidr()); err != nil {
			return invalid("its CIDR does not parse")
		}
	}
	outstanding := 0
	for t := range every[*api.Token](x.txn, api.Kind_KIND_TOKEN) {
		if isOutstanding(t, x.now) {
			outstanding++
		}
	}
	if outstanding >= warden.TokensMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the cluster already has %d usable tokens, which is the limit", outstanding),
			"revoke some of those in `wardenctl swarm token ls`; "+
				"`wardenctl swarm join-token --rotate ROLE` revokes all tokens of a role")
	}
	return cmp.Or(
		checkPurpose(x, next),
		warden.CheckText("the host name", next.GetHostname(), warden.HostnameMax),
		checkHash("its key", next.GetKey(), false),
		checkHash("the hash of the root", next.GetRootHash(), false))
}

// useToken counts one use of a join token, or returns an error if the token cannot be used.
func useToken(x *tx, id string) error {
	old := x.token(id)
	op := "using token " + warden.Clip(id)
	switch {
	case old == nil:
		return warden.Errorf(warden.CodeUnknownToken, op, "it does not exist")
	case old.GetRevokedNs() != 0:
		return warden.Errorf(warden.CodeRevoked, op, "it was revoked")
	case x.now >= old.GetExpiresNs():
		return warden.Errorf(warden.CodeExpired, op, "it has expired")
	case old.GetUsesMax() != 0 && old.GetUses() >= old.GetUsesMax():
		return warden.Errorf(warden.CodeUsedUp, op, "all %d uses are taken", old.GetUsesMax())
	}
	next := api.Clone(old)
	next.Uses++
	x.store(api.Kind_KIND_TOKEN, old, next)
	return nil
}
