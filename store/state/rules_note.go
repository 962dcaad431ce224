package state

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/internal/lazy"
)

// actionMax is the greatest length of an action or an error code in a command, in bytes.
const actionMax = 128

// checkAuthor bounds the fields of a command that CheckCommand cannot check, because managers below
// warden.AuditVersion do not know them.
func checkAuthor(a *api.Actor, action string) error {
	switch {
	case len(action) > actionMax:
		return warden.Errorf(warden.CodeInvalid, "checking a command", "the action has %d bytes; the limit is %d", len(action), actionMax)
	case max(len(a.GetId()), len(a.GetKeyId()), len(a.GetKeyHash()), len(a.GetAddress())) > actorNameMax:
		return warden.Errorf(warden.CodeInvalid, "checking a command", "the actor's ID, key or address is too long")
	}
	return nil
}

var fieldNamePattern = lazy.Regexp(`^[a-z][a-z_]{0,31}$`)

// addNote adds a record for something that changed no object. A note cannot pose as a change.
func addNote(x *tx, n *api.AuditNote) error {
	const op = "adding a note to the audit log"
	actor := x.cmd.GetActor()
	if n.GetActor() != nil {
		if actor.GetKind() != "system" {
			return warden.Errorf(warden.CodeDenied, op, "only a manager may write a note about another actor")
		}
		actor = n.GetActor()
	}
	if n.GetAction() == "" || max(len(n.GetAction()), len(n.GetCode())) > actionMax {
		return warden.Errorf(warden.CodeInvalid, op, "want an action of 1 to %d bytes, and a code that is no longer", actionMax)
	}
	for _, o := range n.GetObjects() {
		if o.GetChange() != "" {
			return warden.Errorf(warden.CodeInvalid, op, "a note cannot report a change")
		}
		seen := map[string]bool{}
		for _, f := range o.GetFields() {
			if seen[f.GetName()] || !fieldNamePattern().MatchString(f.GetName()) {
				return warden.Errorf(warden.CodeInvalid, op, "the names of an object's fields must be distinct words in lower case")
			}
			seen[f.GetName()] = true
		}
	}
	r := x.newRecord(actor, n.GetAction())
	r.Code, r.OccurredNs, r.Objects = n.GetCode(), n.GetOccurredNs(), n.GetObjects()
	if n.GetCount() > 1 {
		r.Count = n.GetCount()
	}
	if n.GetBackupStored() && x.version() >= warden.BackupVersion {
		x.lastBackup = max(x.lastBackup, min(x.now, cmp.Or(n.GetOccurredNs(), x.now)))
	}
	x.noted = append(x.noted, r)
	return nil
}
