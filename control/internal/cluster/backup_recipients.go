package cluster

import (
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/control/internal/core"
)

// AddBackupRecipient adds a key to the cluster's record. The holder of that key can read every
// secret and key in each later backup. Adding a recipient again changes at most its name.
func AddBackupRecipient(ctx context.Context, s *core.Call, r *api.AddBackupRecipientRequest) (*api.ChangeReply, error) {
	const op = "adding the backup recipient"
	parsed, err := backupkey.ParseRecipient(r.Key)
	if err == nil && r.Name != "" {
		err = warden.CheckName("recipient", r.Name)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	added := &api.BackupRecipient{Id: api.BackupKeyID(parsed.Key), Key: parsed.Key, Name: r.Name}
	return Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		if r.Replace {
			c.BackupRecipients = nil
		}
		if i := slices.Index(c.BackupKeyIDs(), added.Id); i >= 0 {
			renamed := r.Name != "" && r.Name != c.BackupRecipients[i].Name
			if renamed {
				c.BackupRecipients[i] = added
			}
			return renamed, nil
		}
		if err := c.CheckBackupMix(added); err != nil {
			return false, warden.Wrap(op, err)
		}
		c.BackupRecipients = append(c.BackupRecipients, added)
		return true, nil
	})
}

// RemoveBackupRecipient removes the recipient with the given ID or name. The refusal is logged, so
// it does not quote the reference, which may be a key.
func RemoveBackupRecipient(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	var last bool
	reply, err := Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		i := slices.Index(c.BackupKeyIDs(), strings.ToLower(r.Reference))
		if i < 0 && r.Reference != "" {
			i = slices.IndexFunc(c.BackupRecipients, func(b *api.BackupRecipient) bool { return b.Name == r.Reference })
		}
		if i < 0 {
			return false, warden.Hint(warden.Errorf(warden.CodeNotFound, "removing the backup recipient", "no recipient has this ID or name"),
				"`wardenctl backup recipient ls` lists them")
		}
		c.BackupRecipients = slices.Delete(c.BackupRecipients, i, i+1)
		last = len(c.BackupRecipients) == 0
		return true, nil
	})
	if warden.CodeOf(err) == warden.CodeNotFound { // This call may be a repetition.
		if done := s.Request.Effect(s.Seen()); done != nil {
			return &api.ChangeReply{Id: s.ClusterID, Index: done.Index}, nil
		}
	}
	if err == nil && last {
		reply.Warnings = append(reply.Warnings, "no recipient is left, so no backup can be made until you run `wardenctl backup key`")
	}
	return reply, err
}
