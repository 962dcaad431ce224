package secrets

import (
	"context"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/store"
)

// confirmRevoked records the caller's confirmation that something stolen has stopped working.
func confirmRevoked(ctx context.Context, s *core.Call, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	op := "marking " + warden.Clip(r.Reference) + " as revoked"
	if r.NotConfidential {
		op = "marking " + warden.Clip(r.Reference) + " as not confidential"
	}
	plan := planOfConfirmation(r)
	if plan == nil || s.Kind() != api.Kind_KIND_SECRET || r.Reference == "" ||
		len(r.Data) > 0 || r.Generate != nil || r.RotateEveryNs != nil || r.Job != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the request must name a secret or a removed node, and nothing else")
	}
	done, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		c.Audited = "confirm revocation"
		if r.NotConfidential {
			c.Audited = "confirm not confidential"
		}
		if s.Request.Effect(v) != nil {
			c.Already = &api.Meta{}
			return c, nil
		}
		err := plan(v, &c)
		if len(c.Ops) == 0 {
			c.Already, c.Warnings = &api.Meta{}, []string{c.Name + " is not on the list of what a thief can still use"}
		}
		if !v.SeesAllZones() {
			c.Warnings = []string{"your confirmation covers only thefts from nodes of your zones. " +
				"If a manager or another zone's node had the secret, an admin must repeat the command"}
		}
		return c, warden.Wrap(op, err)
	})
	if err != nil {
		return nil, err
	}
	return &api.RotateSecretReply{Id: done.Id, Index: done.Index, Warnings: done.Warnings}, nil
}

// planOfConfirmation returns the function that plans the request, or nil if the request is invalid.
func planOfConfirmation(r *api.RotateSecretRequest) func(*store.View, *core.Change) error {
	switch {
	case r.Revoked == api.Kind_KIND_SECRET && r.NotConfidential:
		return planNotConfidential
	case r.Revoked == api.Kind_KIND_SECRET:
		return planRevokedSecret
	case r.Revoked == api.Kind_KIND_TOMBSTONE && !r.NotConfidential:
		return planRevokedHost
	}
	return nil
}

func endTheft(kind api.Kind, id string) *api.Operation {
	return &api.Operation{Of: &api.Operation_EndTheft{EndTheft: &api.EndTheft{Kind: kind, Id: id}}}
}

// planRevokedSecret ends the thefts of the secret that c names. The secret may have been removed.
func planRevokedSecret(v *store.View, c *core.Change) error {
	all := theftsOf(v).usable()
	u := all[c.Name]
	if u == nil {
		id, err := v.Resolve(api.Kind_KIND_SECRET, c.Name)
		if err != nil {
			return err
		}
		if u = all[v.Secret(id).Name]; u == nil {
			return nil
		}
	}
	if u.current {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "the stolen value is still the current one"), u.step(v)+u.wayToKeep(v))
	}
	if job := loginUser(v, u.secret); !job.GetRounds().Settled() {
		return warden.Hint(warden.Errorf(warden.CodeInUse, "", "job %s logs in with this secret, and still owes a round, "+
			"so the server may lack the new value", job.Spec.Name), u.step(v))
	}
	c.ID = u.secret.GetId()
	for _, e := range u.exposures {
		c.Ops = append(c.Ops, endTheft(api.Kind_KIND_EXPOSURE, e.Id))
	}
	return nil
}

// wayToKeep returns the sentence that offers --not-confidential for the current value, or "" if
// the value is generated, made by a job, or a registry's password.
func (u *usable) wayToKeep(v *store.View) string {
	if !u.supplied() || u.secret.Login != nil || v.Maker(u.name) != nil {
		return ""
	}
	return ". If the value is not confidential, such as a user's name, add --not-confidential"
}

// planNotConfidential ends the thefts of the current value of the secret that c names. The thefts
// of its other values stay.
func planNotConfidential(v *store.View, c *core.Change) error {
	id, err := v.Resolve(api.Kind_KIND_SECRET, c.Name)
	if err != nil {
		return err
	}
	secret := v.Secret(id)
	if err := NoLogin("", secret); err != nil {
		return err
	}
	c.ID = id
	current := v.SecretVersion(id, secret.CurrentVersion)
	for _, t := range v.Tombstones() {
		e := v.Exposure(t.Id, current)
		if !t.Compromised || e == nil || e.NotConfidential {
			continue
		}
		op := endTheft(api.Kind_KIND_EXPOSURE, e.Id)
		op.GetEndTheft().NotConfidential = true
		c.Ops = append(c.Ops, op)
	}
	if len(c.Ops) == 0 && len(stolenOf(v, secret)) > 0 {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "only older values are on the list of what a thief can still use"),
			"once they have stopped working, or if they are not confidential either, run `wardenctl secret revoked "+secret.Name+"`")
	}
	return nil
}

// planRevokedHost ends the theft of the other credentials of the host that c names.
func planRevokedHost(v *store.View, c *core.Change) error {
	found := false
	for _, t := range v.Tombstones() {
		if t.Theft == nil || t.Id != c.Name && !strings.EqualFold(t.Hostname, c.Name) {
			continue
		}
		if found = true; !t.Theft.Revoked {
			c.ID, c.Ops = t.Id, append(c.Ops, endTheft(api.Kind_KIND_TOMBSTONE, t.Id))
		}
	}
	const hint = "`wardenctl status` shows the command with the node's ID"
	switch {
	case !found:
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "no node with this name or ID was removed as compromised"), hint)
	case len(c.Ops) > 1:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "several compromised nodes had this name"), hint)
	}
	return nil
}
