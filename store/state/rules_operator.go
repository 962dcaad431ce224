package state

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/policy"
)

// A key remembers replacedKept replaced hashes, and its renewals are at least renewalInterval
// apart. Together they cover more than a key's lifetime. So a thief cannot renew a stolen key until
// the owner's copy is forgotten, which would avoid the alarm.
const (
	replacedKept    = 32
	renewalInterval = warden.OperatorKeyRenew - time.Hour
)

// ruleOperator checks an operator's record. A Put can remove keys, but only acceptInvitation,
// acceptIDToken, renewKey and exportKey can add or change one.
func ruleOperator(x *tx, old, next *api.Operator) error {
	for i, k := range next.GetKeys() {
		stored, repeated := old.Key(k.GetId()), next.Key(k.GetId()) != next.Keys[i]
		if stored == nil || repeated || !proto.Equal(k, stored) {
			return invalid("a key can only be added with an invitation")
		}
	}
	if err := cmp.Or(checkGrants(x, next.GetGrants()), checkManagersOutOfReach(x, next)); err != nil {
		return err
	}
	if err := ruleBindings(x, old, next); err != nil {
		return err
	}
	docker := x.version() >= warden.DockerTLSVersion
	if docker {
		if err := checkSubjects(x, next); err != nil {
			return err
		}
		dropOrphans(next)
	}
	if old != nil {
		revokeAfterwards(x, old.GetId())
		return frozen(old, next, func(c *api.Operator) {
			c.Grants, c.Keys = old.GetGrants(), old.GetKeys()
			if docker {
				c.Subjects = old.GetSubjects()
			}
			if x.version() >= warden.OIDCVersion {
				c.OidcBindings = old.GetOidcBindings()
			}
			if x.version() >= warden.WideBindingsVersion {
				c.WideOidcBindings = old.GetWideOidcBindings()
			}
		})
	}
	return cmp.Or(
		checkID("the operator's ID", next.GetId()),
		x.unique(api.Kind_KIND_OPERATOR, next.GetName()),
		x.room(api.Kind_KIND_OPERATOR, warden.OperatorsMax))
}

// checkGrants requires known roles and existing zones, both sorted and distinct.
func checkGrants(x *tx, grants []*api.Grant) error {
	for i, g := range grants {
		role, known := policy.RoleNamed(g.GetRole())
		switch {
		case !known, x.version() < role.Since:
			return invalid("there is no role %+q", warden.Clip(g.GetRole()))
		case i > 0 && !mayPrecede(x, grants[i-1], g):
			return invalid("the grants are not sorted by role and end")
		case role.Zoned != (len(g.GetZones()) > 0):
			return invalid("the grant of the role %s must name zones exactly if the role applies to zones", role.Name)
		}
		for j, zone := range g.GetZones() {
			if j > 0 && g.Zones[j-1] >= zone {
				return invalid("the zones of a grant are not sorted")
			}
			if err := zoneExists(x, zone); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayPrecede reports whether grant a may stand before grant b. Before warden.GrantsVersion, an
// operator has at most one grant of each role.
func mayPrecede(x *tx, a, b *api.Grant) bool {
	if x.version() < warden.GrantsVersion && a.GetRole() == b.GetRole() {
		return false
	}
	return a.Compare(b) < 0
}

// ruleDeleteOperator removes the operator's invitations, which could otherwise add a key to a later
// operator with the same ID.
func ruleDeleteOperator(x *tx, old *api.Operator) error {
	revokeAfterwards(x, old.GetId())
	keepSpent(x, old)
	for t := range every[*api.Token](x.txn, api.Kind_KIND_TOKEN) {
		if t.GetOperatorId() == old.GetId() {
			x.remove(api.Kind_KIND_TOKEN, t)
		}
	}
	return nil
}

// checkPurpose requires that a new token is either a join token or an invitation.
func checkPurpose(x *tx, t *api.Token) error {
	if t.GetOperatorId() == "" || x.version() < warden.OperatorsVersion {
		return checkRole("its role", t.GetRole())
	}
	describesNode := t.GetRole() != api.Role_ROLE_UNSPECIFIED || t.GetZone() != "" || t.GetHostname() != ""
	switch {
	case x.find(api.Kind_KIND_OPERATOR, t.GetOperatorId()) == nil:
		return warden.Errorf(warden.CodeNotFound, "", "the invited operator does not exist")
	case describesNode || t.GetUsesMax() != 1:
		return invalid("an invitation has one use, and no role, zone or host name")
	case t.GetStaticNs() < 0 || t.GetStaticNs() > int64(warden.StaticKeyMax):
		return invalid("the lifetime of the key is out of range")
	}
	return nil
}

// acceptInvitation uses up an invitation and gives its operator the key. It drops the operator's
// expired keys.
func acceptInvitation(x *tx, a *api.AcceptInvitation) error {
	const op = "accepting an invitation"
	token := x.token(a.GetTokenId())
	old := x.operator(token.GetOperatorId())
	switch actor := x.cmd.GetActor(); {
	case old == nil:
		return warden.Errorf(warden.CodeUnknownToken, op, "there is no invitation %s", warden.Clip(a.GetTokenId()))
	case actor.GetKind() != policy.KindOperator || actor.GetId() != old.GetId():
		return warden.Errorf(warden.CodeDenied, op, "only the invited operator may accept the invitation")
	}
	if err := cmp.Or(useToken(x, token.GetId()), checkKeyUnused(x, a.GetKeyHash())); err != nil {
		return err
	}
	next := api.Clone(old)
	next.Keys = slices.DeleteFunc(next.Keys, func(k *api.OperatorKey) bool { return k.GetExpiresNs() <= x.now || k.GetId() == token.GetId() })
	if logins := countKeys(next, ""); logins >= warden.OperatorKeysMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "operator %s already has %d keys, which is the limit", old.GetName(), logins),
			fmt.Sprintf("ask an admin to remove one with `wardenctl operator update %s --key-rm ID`, then log in again", old.GetName()))
	}
	key := &api.OperatorKey{Id: token.GetId(), Hash: a.GetKeyHash(), IssuedNs: x.now, ExpiresNs: x.now + int64(warden.OperatorKeyTTL)}
	if ttl := token.GetStaticNs(); ttl != 0 {
		key.Static, key.ExpiresNs = true, x.now+ttl
	}
	next.Keys = append(next.Keys, key)
	x.store(api.Kind_KIND_OPERATOR, old, next)
	return nil
}

// renewKey takes one step of the renewal of the actor's key. With a hash, the holder of the current
// key announces the next key. Without a hash, the holder of the next key makes it the current key.
// A repeated step changes nothing.
func renewKey(x *tx, r *api.RenewKey) error {
	const op = "renewing the key"
	actor := x.cmd.GetActor()
	old := x.operator(actor.GetId())
	switch key := old.Key(actor.GetKeyId()); {
	case actor.GetKind() != policy.KindOperator || key == nil:
		return warden.Errorf(warden.CodeDenied, op, "the caller has no operator's key")
	case !key.Accepts(actor.GetKeyHash()):
		return warden.Errorf(warden.CodeWrongKey, op, "the caller's key has been replaced")
	case key.GetExpiresNs() <= x.now:
		return warden.Errorf(warden.CodeExpired, op, "the key has expired")
	case key.GetStatic():
		return warden.Errorf(warden.CodeDenied, op, "a static key is never replaced")
	}
	next := api.Clone(old)
	key := next.Key(actor.GetKeyId())
	current := bytes.Equal(key.GetHash(), actor.GetKeyHash())
	switch announced := r.GetNextHash(); {
	case len(announced) == 0 && current, key.Accepts(announced):
		return nil
	case len(announced) == 0:
		key.Replaced = append(key.Replaced, key.Hash)
		key.Replaced = key.Replaced[max(0, len(key.Replaced)-replacedKept):]
		key.Hash, key.NextHash = key.NextHash, nil
		key.IssuedNs, key.ExpiresNs = x.now, x.now+int64(warden.OperatorKeyTTL)
		dropExported(x, next, key.GetId(), func(hash []byte) bool {
			return !slices.ContainsFunc(r.GetExported(), func(named []byte) bool { return bytes.Equal(named, hash) })
		})
	case !current:
		return warden.Errorf(warden.CodeWrongKey, op, "only the current key can announce the next key")
	default:
		if err := checkKeyUnused(x, announced); err != nil {
			return warden.Wrap(op, err)
		}
		if len(key.Replaced) > 0 && x.now-key.GetIssuedNs() < int64(renewalInterval) {
			return warden.Hint(warden.Errorf(warden.CodeLimited, op, "the key was renewed too recently"), "the key stays valid, and a later command will renew it")
		}
		key.NextHash = announced
	}
	x.store(api.Kind_KIND_OPERATOR, old, next)
	return nil
}

// checkKeyUnused refuses a key that an operator has or recently had, so that a key identifies one
// login.
func checkKeyUnused(x *tx, hash []byte) error {
	if err := checkHash("the hash of the key", hash, false); err != nil {
		return err
	}
	if first[*api.Operator](x.txn, api.Kind_KIND_OPERATOR, byKey, hex.EncodeToString(hash)) != nil {
		return warden.Errorf(warden.CodeWrongKey, "", "the key is already in use")
	}
	return nil
}
