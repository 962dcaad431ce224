package secrets

import (
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/internal/keys/fingerprint"
	"warden/store"
)

// This file notices a stolen value that somebody stores again.

// listAgain compares value, the new current value of next, with the secret's stolen values. It
// returns the operations to append after those that store the value, or nil if there is nothing to
// compare. The operations record the comparison in the audit log. If the value is stolen, they also
// put the version on the list of what a thief can use.
func listAgain(v *store.View, next *api.Secret, value []byte, byAdmin bool) ([]*api.Operation, error) {
	exposures := fingerprint.Comparable(v, next, byAdmin)
	if len(exposures) == 0 || len(value) == 0 {
		return nil, nil
	}
	thieves, err := fingerprint.Thieves(v.Cluster(), exposures, value)
	if err != nil {
		return nil, err
	}
	note := &api.AuditNote{Action: compareAction, Objects: []*api.AuditObject{compared(next)}}
	ops := []*api.Operation{{Of: &api.Operation_Note{Note: note}}}
	for _, nodeID := range thieves {
		ops = append(ops, fingerprint.Repeat(nodeID, next.Id, next.CurrentVersion))
	}
	return ops, nil
}

// checkReturn adds the operations of listAgain to a caller's change. It compares nothing in the
// trial of a plan, because a trial leaves no audit record.
func checkReturn(s *core.Call, c *core.Change, v *store.View, next *api.Secret, value []byte) error {
	if s.Trial != nil {
		return nil
	}
	ops, err := listAgain(v, next, value, !s.Limited())
	c.Ops = append(c.Ops, ops...)
	return err
}

// compareAction names the comparison of a secret's value in the audit log.
const compareAction = "compare secret"

// compared returns the secret as the object of a comparison's audit record.
func compared(s *api.Secret) *api.AuditObject {
	return &api.AuditObject{Kind: api.Kind_KIND_SECRET, Id: s.Id, Name: s.Name, Zones: s.Zones}
}

// wasStolen reports whether value is one of the secret's stolen values.
func wasStolen(s *core.Call, v *store.View, of *api.Secret, value []byte) (bool, error) {
	thieves, err := fingerprint.Thieves(v.Cluster(), fingerprint.Comparable(v, of, !s.Limited()), value)
	return len(thieves) > 0, err
}

// stolenValueWarnings returns a warning if the current value of the secret with the ID is stolen.
// The warning names the compromised node only if the caller may see that node.
func stolenValueWarnings(seen *store.View, id string) []string {
	v := seen.Whole()
	s := v.Secret(id)
	thief := recognisedThief(v, s)
	if thief == nil {
		return nil
	}
	who, what := "a compromised node", "value of secret "+s.Name
	if seen.Tombstone(thief.Id) != nil {
		who = "the compromised node " + thief.Hostname
	}
	if s.Login != nil {
		what = "password for registry " + s.Login.Registry
	}
	u := &usable{name: s.Name, secret: s, current: true, exposures: stolenOf(v, s)}
	return []string{who + " had this " + what + clusterhealth.ListedAgain + u.step(v)}
}

// recognisedThief returns a compromised node that had the current value of the secret, or nil. s
// may be nil. Unlike theftsOf, it reads only the records of this secret, because a deploy asks for
// each of its secrets.
func recognisedThief(v *store.View, s *api.Secret) *api.Tombstone {
	current := v.SecretVersion(s.GetId(), s.GetCurrentVersion())
	for _, e := range v.Fingerprinted(s) {
		thief := v.Tombstone(e.NodeId)
		declassified := v.Exposure(e.NodeId, current).GetNotConfidential()
		if current != nil && v.Had(thief, current) && !declassified {
			return thief
		}
	}
	return nil
}
