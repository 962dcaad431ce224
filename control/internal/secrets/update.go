package secrets

import (
	"context"
	"crypto/subtle"
	"maps"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/internal/clients/specrule"
	"warden/store"
)

func UpdateConfig(ctx context.Context, s *core.Call, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return UpdateSecret(ctx, s, r)
}

// UpdateSecret sets the labels of a secret or config, and rotates it if the value differs from the
// current version. It can also set the period of a generated secret. All changes are one command.
// If the secret belongs to a job, the request's value is stored only while the secret has none.
//
// Deploys make this call with whatever their files hold. So a value that a compromised node had
// does not replace the current version, and the reply says so.
func UpdateSecret(ctx context.Context, s *core.Call, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	kind := s.Kind()
	noun := store.Noun(kind)
	op := "updating " + noun + " " + warden.Clip(r.Reference)
	if err := lookup.CheckLabels(op, r.Labels); err != nil {
		return nil, err
	}
	id, err := beforeUpdate(ctx, s, op, kind, r)
	if err != nil {
		return nil, err
	}
	reply := &api.UpdateSecretReply{Id: id}
	var version uint64 // the new version, or 0
	var planned core.Change
	repeated := false
	done, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		now := v.File(id)
		c := core.Change{Kind: kind, ID: id, Action: "update " + noun, Name: now.GetName(), Already: now.GetMeta()}
		if now == nil {
			return c, warden.Errorf(warden.CodeNotFound, op, "the %s was removed meanwhile", noun)
		}
		if repeated = !r.DryRun && s.Request.Effect(v) != nil; repeated {
			return c, nil
		}
		if r.Version != 0 && r.Version != now.Meta.Version {
			return c, warden.Hint(warden.Errorf(warden.CodeConflict, op, "the %s has changed since it was read", noun), "run the command again")
		}
		next := api.Clone(now)
		next.Labels, next.ZonesImplied = r.Labels, now.ZonesImplied && !r.ZonesStated
		c.Ops = []*api.Operation{store.Put(next, now.Meta.Version)}
		reply.LabelsChanged, version = !maps.Equal(now.Labels, r.Labels), 0
		if r.RotateEveryNs != nil {
			if err := setPeriod(v, op, next, *r.RotateEveryNs, now.Recipe != nil && len(r.Data) == 0); err != nil {
				return c, err
			}
		}
		reply.PeriodChanged = next.RotateEveryNs != now.RotateEveryNs
		offer, err := judgeOffer(s, v, now, r.Data)
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		reply.Withheld, reply.UndoesRotation = offer == offerStolen, offer == offerNew && now.RotatedByHand
		if offer == offerCurrent || offer == offerNew {
			next.RotatedByHand = false
		}
		if offer == offerNew {
			next.CurrentVersion++
			if err := addVersion(s.Guards(), &c, v, op, next, r.Data, nil); err != nil {
				return c, err
			}
			if now.CurrentVersion == 0 {
				if err := checkReturn(s, &c, v, next, r.Data); err != nil {
					return c, warden.Wrap(op, err)
				}
			}
			planned, version, c.Action = c, next.CurrentVersion, "rotate "+noun
		}
		marksChanged := next.ZonesImplied != now.ZonesImplied || next.RotatedByHand != now.RotatedByHand
		if !r.DryRun && (reply.LabelsChanged || reply.PeriodChanged || version != 0 || marksChanged) {
			c.Already = nil
		} else {
			c.Ops = nil
		}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	v := s.Seen()
	if reply.Index = done.Index; repeated {
		version = rotatedAt(v, id, done.Index)
		reply.LabelsChanged = version == 0
	}
	if version != 0 {
		reply.Rotation = rotation(v, id, version, done.Index)
		if reply.Rotation.PrunedVersion = removedVersion(v, planned.Pruned); r.DryRun {
			reply.Rotation.PrunedVersion = planned.Pruned.GetVersion()
		}
		if reply.Rotation.PrunedVersion != 0 {
			reply.Rotation.PrunedFurther = planned.PrunedFurther
		}
	}
	isCurrent := version == 0 || !r.DryRun
	if len(r.Data) > 0 && !reply.Withheld && isCurrent {
		reply.Warnings = stolenValueWarnings(v, id)
	}
	return reply, nil
}

// offer classifies the value in an update of a secret or config.
type offer int

const (
	offerNone    offer = iota // The update has no value, or a job makes the value.
	offerCurrent              // the current value
	offerNew                  // a value that becomes the next version
	offerStolen               // another value, which a compromised node had
)

// judgeOffer compares the value in an update with the current one, and with the stolen ones.
func judgeOffer(s *core.Call, v *store.View, now *api.Secret, data []byte) (offer, error) {
	if len(data) == 0 {
		return offerNone, nil
	}
	if now.CurrentVersion == 0 { // There is no version to keep.
		return offerNew, nil
	}
	if makerOf(v, now) != nil {
		return offerNone, nil
	}
	differs, err := valueDiffers(v, now, data)
	if err != nil || !differs {
		return offerCurrent, err
	}
	stolen, err := wasStolen(s, v, now, data)
	if stolen {
		return offerStolen, err
	}
	return offerNew, err
}

// beforeUpdate authorises an update, and returns the ID of the secret or config. If the update has
// a value, its outcome reveals whether that value is the current one or a stolen one, even if the
// update is refused. The caller must therefore be allowed to rotate. For a secret, the audit log
// records the comparison before it is made.
func beforeUpdate(ctx context.Context, s *core.Call, op string, kind api.Kind, r *api.UpdateSecretRequest) (string, error) {
	v, err := s.Fresh(ctx)
	if err != nil {
		return "", err
	}
	id, err := v.Resolve(kind, r.Reference)
	if err != nil {
		return "", err
	}
	now := v.File(id)
	next := api.Clone(now)
	if len(r.Data) > 0 {
		if err := specrule.CheckValue(op, kind, r.Data); err != nil {
			return "", err
		}
		next.CurrentVersion++
	}
	if err := s.Authorise(v, store.Put(next, now.Meta.Version)); err != nil {
		return "", warden.Wrap(op, err)
	}
	if now.Guarded && len(r.Data) > 0 {
		return "", warden.Wrap(op, guarded.Unsigned(now.Zones[0], lookup.NounOf(now)+" rotate"))
	}
	if err := NoLogin(op, now); err != nil || len(r.Data) == 0 || now.Config {
		return id, err
	}
	return id, s.NoteRead(ctx, compareAction, compared(now))
}

// valueDiffers reports whether data is neither empty nor the current value of the secret or config.
func valueDiffers(v *store.View, of *api.Secret, data []byte) (bool, error) {
	current := v.FileVersion(of.Id, of.CurrentVersion)
	if len(data) == 0 || current.GetSizeBytes() != uint64(len(data)) {
		return len(data) > 0, nil
	}
	stored, err := lookup.StoredValue(v, current)
	defer clear(stored)
	return err == nil && subtle.ConstantTimeCompare(stored, data) == 0, err
}
