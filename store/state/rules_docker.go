package state

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/shellword"
	"warden/policy"
)

// The rules in this file concern what Docker's clients need: the API CA, the subjects that are
// bound to operators, and exported keys.
//
// An exported key must give the thief of a context nothing that the context does not give. So it
// expires no later than the key that made it, is removed with that key, and cannot make further
// keys. Each renewal also removes the exported keys that the renewing client does not name. A thief
// who renews the key to keep an exported key raises the alarm of a replaced key.

const (
	subjectsMax     = 16 // of an operator
	exportedKeysMax = 8  // of one key
)

// checkSubjects requires that the operator's subjects are sorted, and bound to nobody else.
func checkSubjects(x *tx, o *api.Operator) error {
	if n := len(o.GetSubjects()); n > subjectsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the operator would have %d subjects, and the limit is %d", n, subjectsMax)
	}
	for i, subject := range o.GetSubjects() {
		// The ID of a key has no "=", so an actor's key is never mistaken for a subject.
		if len(subject) > actorNameMax || !strings.Contains(subject, "=") || strings.ContainsFunc(subject, func(r rune) bool { return r < ' ' || r > '~' }) {
			return invalid("the subject %+q is not in canonical form", warden.Clip(subject))
		}
		if i > 0 && o.Subjects[i-1] >= subject {
			return invalid("the subjects are not sorted")
		}
		if other := first[*api.Operator](x.txn, api.Kind_KIND_OPERATOR, bySubject, subject); other != nil && other.GetId() != o.GetId() {
			return warden.Hint(warden.Errorf(warden.CodeExists, "", "the subject %s is bound to operator %s", subject, other.GetName()),
				fmt.Sprintf("a subject has one operator: first run `wardenctl operator update %s --subject-rm %s`",
					other.GetName(), shellword.Quote(subject)))
		}
	}
	return nil
}

// dropOrphans removes the exported keys whose parent the operator does not have.
func dropOrphans(o *api.Operator) {
	o.Keys = slices.DeleteFunc(slices.Clone(o.Keys), func(k *api.OperatorKey) bool { return k.GetParentId() != "" && o.Key(k.GetParentId()) == nil })
}

// dropExported removes the exported keys of the parent key that have expired or that drop selects.
// The tokens that such a key has minted are revoked.
func dropExported(x *tx, o *api.Operator, parentID string, drop func(hash []byte) bool) {
	before := len(o.Keys)
	o.Keys = slices.DeleteFunc(o.Keys, func(k *api.OperatorKey) bool {
		return k.GetParentId() == parentID && (k.GetExpiresNs() <= x.now || drop(k.GetHash()))
	})
	if len(o.Keys) < before {
		revokeAfterwards(x, o.GetId())
	}
}

// exportKey adds a key for Docker's clients to the actor's own record.
func exportKey(x *tx, e *api.ExportKey) error {
	const op = "exporting a key"
	actor := x.cmd.GetActor()
	old := x.operator(actor.GetId())
	parent := old.Key(actor.GetKeyId())
	switch {
	case actor.GetKind() != policy.KindOperator || parent == nil:
		return warden.Errorf(warden.CodeDenied, op, "the caller has no operator's key")
	case !parent.Accepts(actor.GetKeyHash()):
		return warden.Errorf(warden.CodeWrongKey, op, "the caller's key has been replaced")
	case parent.GetExpiresNs() <= x.now:
		return warden.Errorf(warden.CodeExpired, op, "the caller's key has expired")
	case parent.GetStatic():
		return warden.Errorf(warden.CodeDenied, op, "a static key cannot make other keys")
	case e.GetTtlNs() < 0:
		return warden.Wrap(op, invalid("the lifetime is negative"))
	case old.Key(e.GetId()) != nil:
		return warden.Errorf(warden.CodeExists, op, "the operator has a key with this ID")
	}
	if err := cmp.Or(checkID("the key's ID", e.GetId()), checkKeyUnused(x, e.GetHash())); err != nil {
		return warden.Wrap(op, err)
	}
	next := api.Clone(old)
	dropExported(x, next, parent.GetId(), func(hash []byte) bool { return bytes.Equal(hash, e.GetReplaces()) })
	if countKeys(next, parent.GetId()) >= exportedKeysMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "this login has %d exported keys, which is the limit", exportedKeysMax),
			fmt.Sprintf("export into one of the existing folders, or ask an admin to remove a key with `wardenctl operator update %s --key-rm ID`", old.GetName()))
	}
	ttl := parent.GetExpiresNs() - x.now
	if e.GetTtlNs() != 0 {
		ttl = min(ttl, e.GetTtlNs())
	}
	next.Keys = append(next.Keys, &api.OperatorKey{Id: e.GetId(), Hash: e.GetHash(), IssuedNs: x.now, ExpiresNs: x.now + ttl, Static: true, ParentId: parent.GetId()})
	x.store(api.Kind_KIND_OPERATOR, old, next)
	return nil
}

// countKeys returns the number of the operator's keys that have this parent. The keys of logins
// have the parent "". Keys from ID tokens have a limit of their own, and do not count.
func countKeys(o *api.Operator, parentID string) (n int) {
	for _, k := range o.GetKeys() {
		if k.GetParentId() == parentID && k.GetOidc() == nil {
			n++
		}
	}
	return n
}
