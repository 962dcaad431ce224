package control

import (
	"bytes"
	"context"
	"crypto/subtle"
	"maps"

	"warden"
	"warden/api"
	"warden/secrets"
	"warden/store"
)

func (s *call) updateSecret(ctx context.Context, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return s.updateFile(ctx, api.Kind_KIND_SECRET, r)
}

func (s *call) updateConfig(ctx context.Context, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return s.updateFile(ctx, api.Kind_KIND_CONFIG, r)
}

// updateFile sets the labels of a secret or config, and rotates it if the value differs from the
// current version. Both changes are one command.
func (s *call) updateFile(ctx context.Context, kind api.Kind, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	noun := store.Noun(kind)
	op := "updating " + noun + " " + warden.Clip(r.Reference)
	if err := checkLabels(op, r.Labels); err != nil {
		return nil, err
	}
	id, err := s.beforeUpdate(ctx, op, kind, r)
	if err != nil {
		return nil, err
	}
	reply := &api.UpdateSecretReply{Id: id}
	var version uint64 // the new version, or 0
	var pruned *api.SecretVersion
	repeated := false
	done, err := s.alter(ctx, func(v *store.View) (change, error) {
		now := v.File(id)
		c := change{kind: kind, id: id, action: "update " + noun, name: now.GetName(), already: now.GetMeta()}
		if now == nil {
			return c, warden.Errorf(warden.CodeNotFound, op, "the %s was removed meanwhile", noun)
		}
		if repeated = !r.DryRun && s.request.effect(v) != nil; repeated {
			return c, nil
		}
		if r.Version != 0 && r.Version != now.Meta.Version {
			return c, warden.Hint(warden.Errorf(warden.CodeConflict, op, "the %s has changed since it was read", noun), "run the command again")
		}
		next := api.Clone(now)
		next.Labels = r.Labels
		c.ops = []*api.Operation{store.Put(next, now.Meta.Version)}
		reply.LabelsChanged, version = !maps.Equal(now.Labels, r.Labels), 0
		if differs, err := valueDiffers(v, now, r.Data); err != nil {
			return c, warden.Wrap(op, err)
		} else if differs {
			next.CurrentVersion++
			if err := s.addVersion(&c, v, op, next, r.Data, nil); err != nil {
				return c, err
			}
			pruned, version, c.action = c.pruned, next.CurrentVersion, "rotate "+noun
		}
		if !r.DryRun && (reply.LabelsChanged || version != 0) {
			c.already = nil
		} else {
			c.ops = nil
		}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	v := s.view()
	if reply.Index = done.Index; repeated {
		version = rotatedAt(v, id, done.Index)
		reply.LabelsChanged = version == 0
	}
	if version != 0 {
		reply.Rotation = rotation(v, id, version, done.Index)
		if reply.Rotation.PrunedVersion = removedVersion(v, pruned); r.DryRun {
			reply.Rotation.PrunedVersion = pruned.GetVersion()
		}
	}
	return reply, nil
}

// beforeUpdate authorises an update, and returns the ID of the secret or config. If the update has
// a value, its outcome reveals whether that value is the current one, even if the update is
// refused. The caller must therefore be allowed to rotate. For a secret, the audit log records the
// comparison before it is made.
func (s *call) beforeUpdate(ctx context.Context, op string, kind api.Kind, r *api.UpdateSecretRequest) (string, error) {
	v, err := s.fresh(ctx)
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
		if err := checkValue(op, kind, r.Data); err != nil {
			return "", err
		}
		next.CurrentVersion++
	}
	if err := s.authorise(v, store.Put(next, now.Meta.Version)); err != nil {
		return "", warden.Wrap(op, err)
	}
	if now.Guarded && len(r.Data) > 0 {
		return "", warden.Wrap(op, unsigned(now.Zones[0], nounOf(now)+" rotate"))
	}
	if err := noLogin(op, now); err != nil || len(r.Data) == 0 || now.Config {
		return id, err
	}
	return id, s.note(ctx, "compare secret", &api.AuditObject{Kind: kind, Id: id, Name: now.Name, Zones: now.Zones})
}

// valueDiffers reports whether data is neither empty nor the current value of the secret or config.
func valueDiffers(v *store.View, of *api.Secret, data []byte) (bool, error) {
	current := v.FileVersion(of.Id, of.CurrentVersion)
	if len(data) == 0 || current.GetSizeBytes() != uint64(len(data)) {
		return len(data) > 0, nil
	}
	stored, err := storedValue(v, current)
	defer clear(stored)
	return err == nil && subtle.ConstantTimeCompare(stored, data) == 0, err
}

// storedValue returns a copy of what was stored as a version of a secret or config.
func storedValue(v *store.View, version *api.SecretVersion) (stored []byte, err error) {
	if version.Config {
		return bytes.Clone(version.Data), nil
	}
	cluster := v.Cluster()
	ks, err := secrets.ParseKeyset(cluster.Keyset)
	if err != nil {
		return nil, err
	}
	value, err := secrets.OpenVersion(ks, cluster.Id, version.SecretId, version.Version, version.Ciphertext, version.WrappedKey)
	if err != nil {
		return nil, err
	}
	defer value.Wipe()
	err = value.Use(func(b []byte) error {
		stored = bytes.Clone(b)
		return nil
	})
	return stored, err
}
