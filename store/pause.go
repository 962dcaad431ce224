package store

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/namelist"
	"warden/internal/releases"
)

// Paused returns nil unless the cluster of v is below warden.OldestVersion. Such a cluster accepts
// no change, because only the code that replays the log has the rules of its version. The pause
// ends when the leader raises the version, which needs a report from every manager.
//
// The error is CodeUnsupported and names the managers that are not upgraded. If there are none, it
// is CodeUnavailable, because the raise is about to follow.
func Paused(v *View) error {
	if v.Cluster() == nil || v.ApplyVersion() >= warden.OldestVersion {
		return nil
	}
	var missing []string
	for _, n := range v.Managers() {
		isKnownUpgraded := n.GetDescription() != nil && !n.NeedsUpgrade()
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && !isKnownUpgraded {
			missing = append(missing, n.Hostname)
		}
	}
	slices.Sort(missing)
	const ifGone = "If a manager is gone for good, reinstall the old release on the upgraded managers, and remove the lost one. " +
		"Or stop all managers and run `warden recover` on one, which loses the other managers"
	from := releases.Of(v.ApplyVersion())
	if len(missing) == 0 {
		err := warden.Errorf(warden.CodeUnavailable, "", "changes are paused during the upgrade from release %s, until all managers are up", from)
		return warden.Hint(err, "start or unlock each manager that `wardenctl node ls` shows as unreachable. "+ifGone)
	}
	err := warden.Errorf(warden.CodeUnsupported, "", "changes are paused during the upgrade from release %s, until these managers are upgraded: %s",
		from, namelist.Some(missing, warden.ManagersMax))
	return warden.Hint(err, "install the new release on them, and restart their daemons. "+ifGone)
}

// These are the actions of the two commands that renew a node's certificate.
const (
	RenewCertificate = "renew certificate"
	ConfirmNodeKey   = "confirm node key"
)

// PassesPause reports whether a paused cluster accepts the command. Descriptions of nodes pass,
// because they show who is upgraded. Renewals pass, because a manager with an expired certificate
// could not send the report that the raise needs.
func PassesPause(cmd *api.Command) bool {
	renews := cmd.GetActor().GetKind() == "system" && (cmd.GetAction() == RenewCertificate || cmd.GetAction() == ConfirmNodeKey)
	return renews || !slices.ContainsFunc(cmd.GetOperations(), func(o *api.Operation) bool { return o.GetDescribeNode() == nil })
}

// checkPause returns the error of Paused if the command has to wait for the raise.
func (s *Store) checkPause(ctx context.Context, cmd *api.Command) error {
	if !s.cfg.PausesBelowOldest || Paused(s.View()) == nil || PassesPause(cmd) {
		return nil
	}
	// A leader that has just started may still be replaying the old part of its log.
	if err := s.Fresh(ctx); err != nil {
		return err
	}
	if raises(s.View(), cmd) {
		return nil
	}
	return Paused(s.View())
}

// raises reports whether the command raises the apply version of the cluster of v, to
// warden.OldestVersion or beyond.
func raises(v *View, cmd *api.Command) bool {
	return slices.ContainsFunc(cmd.GetOperations(), func(o *api.Operation) bool {
		next := o.GetPut().GetObject().GetCluster().GetApplyVersion()
		return v.Cluster() != nil && next > v.ApplyVersion() && next >= warden.OldestVersion
	})
}
