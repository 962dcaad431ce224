package renewal

import (
	"slices"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/secrets"
	"warden/internal/clients/finding"
	"warden/store"
)

// This file finds the certificates in secrets that are in use, and reports those that expire.

// usedCertificate is a version of a secret that has a certificate and is in use.
type usedCertificate struct {
	version *api.SecretVersion
	asking  []string // the services whose new tasks get the version
	holding []string // for an old version, the services whose tasks have it
}

// usedCertificates returns the secret's certificates that services pin or follow, or that tasks
// still have. It reads the tasks only if an old version has a certificate.
func usedCertificates(v *store.View, s *api.Secret) (used []*usedCertificate) {
	byNumber, hasOld := map[uint64]*usedCertificate{}, false
	for _, version := range v.SecretVersions(s.Id) {
		if version.NotAfterNs != 0 {
			u := &usedCertificate{version: version}
			byNumber[version.Version], used = u, append(used, u)
			hasOld = hasOld || version.Version != s.CurrentVersion
		}
	}
	if len(used) == 0 {
		return nil
	}
	for sv := range v.ServicesBySecret(s.Id) {
		for _, n := range secrets.VersionsOf(s, sv.Spec.Task) {
			if u := byNumber[n]; u != nil {
				u.asking = append(u.asking, sv.Spec.Name)
			}
		}
	}
	if hasOld {
		for t := range v.TasksBySecret(s.Id) {
			if !t.Holds() || t.DesiredState != api.TaskState_TASK_RUNNING {
				continue
			}
			for _, n := range secrets.VersionsOf(s, t.Spec) {
				if u := byNumber[n]; u != nil && n != s.CurrentVersion && !slices.Contains(u.holding, t.ServiceName) {
					u.holding = append(u.holding, t.ServiceName)
				}
			}
		}
	}
	used = slices.DeleteFunc(used, func(u *usedCertificate) bool { return len(u.asking)+len(u.holding) == 0 })
	for _, u := range used {
		u.version = secrets.WithChain(v, u.version)
	}
	return used
}

// expiring finds each certificate of the secret that is in use and needs
// attention.
func (d *Describer) expiring(s *api.Secret) (found finding.List) {
	for _, u := range usedCertificates(d.v, s) {
		end, number := u.version.NotAfterNs, u.version.Version
		if end-d.now > int64(clusterhealth.SecretWarning(u.version)) {
			continue
		}
		what := "expires at " + warden.FormatNanos(end)
		if end <= d.now {
			what = "expired at " + warden.FormatNanos(end)
		}
		slices.Sort(u.asking)
		slices.Sort(u.holding)
		switch {
		case number == s.CurrentVersion:
			found.Add(finding.SecretExpiring, s.Name, what)
		case len(u.asking) > 0:
			found.Add(finding.PinnedExpiring, s.Name, number, u.asking, what, u.asking[0])
		default:
			found.Add(finding.OldVersionExpiring, s.Name, number, u.holding, what, u.holding[0])
		}
	}
	return found
}
