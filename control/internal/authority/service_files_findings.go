package authority

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/identity"
	"warden/internal/clients/finding"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// ReportServiceFiles reports the services whose programs do not use their newest files, and those
// that may trust a stolen CA. Pure.
func ReportServiceFiles(r report.Status, v *store.View, now time.Time) {
	all := filesByService(v, now)
	reportExposed(r, v, all)
	var found finding.List
	for _, f := range all {
		unread := slices.Concat(f.unreadSVID(v, now), f.unreadBundle(v, now))
		if !firstfiles.Restartable(f.service) {
			for _, one := range unread {
				// The remedy is on-change=restart, which such a service cannot have. Without the
				// service's name, clients offer the advice instead.
				delete(one.About, finding.Service)
			}
		}
		found.Join(f.heldRestart(v, now), unread, f.nodeTroubles())
	}
	r.Join(found.First(report.ProblemsMax, "and %d more findings about programs that do not use their newest files"))
}

// reportExposed adds the workload CA to the list of what a thief can still use.
func reportExposed(r report.Status, v *store.View, all []*serviceFiles) {
	if firstfiles.StillInBundle(v.Cluster().GetWorkloadCa()) && (v.SeesAllZones() || len(all) > 0) {
		r.Usable("the old workload CA, which is still in the trust bundle",
			"wait until `wardenctl identity status` shows that the rotation has ended, and then run `wardenctl identity restart`")
	}
	var further []string
	listed := 0
	for _, f := range all {
		if len(f.exposed) == 0 {
			continue
		}
		if listed++; listed > report.ProblemsMax {
			further = append(further, f.name)
			continue
		}
		step := HowToReplace(f.service)
		if f.service != nil {
			step += ". If you know that the program has dropped the old CA, run `wardenctl identity vouch " + f.name + "` instead"
		}
		r.Usable("the old workload CA against "+report.Some(taskNames(f.exposed))+", which may still trust it", step)
	}
	if len(further) > 0 {
		r.Usable("the old workload CA against the services "+report.Some(further), "run `wardenctl identity restart`")
	}
}

// HowToReplace says how to end the tasks of s that may trust a stolen CA. s may be nil.
func HowToReplace(s *api.Service) string {
	switch name := s.GetSpec().GetName(); {
	case firstfiles.Restartable(s):
		return "run `wardenctl identity restart " + name + "`"
	case s.GetSpec().GetRun() != nil:
		return "run `docker restart " + name + "`"
	case s != nil:
		return "wait until the job's tasks have ended"
	}
	return "wait until the tasks of the removed service have stopped"
}

// heldRestart finds a restart that is due and does not proceed.
func (f *serviceFiles) heldRestart(v *store.View, now time.Time) (found finding.List) {
	why := f.obstacle(v, now)
	if why == "" {
		return nil
	}
	first := slices.MinFunc(f.due, func(a, b *api.Task) int { return cmp.Compare(firstfiles.Expiry(a), firstfiles.Expiry(b)) })
	expires := time.Unix(0, firstfiles.Expiry(first))
	risk := "the first of their certificates " + ending(expires, now)
	switch {
	case len(f.exposed) > 0:
		risk = "they may trust an old CA"
	case f.need >= firstfiles.CutOff && expires.After(now):
		risk = "their CA has left the bundle"
	case len(f.awaited) > 0 && f.need == firstfiles.Due:
		risk = "a change of the workload CA needs their restart"
	case f.need == firstfiles.Due && firstfiles.CompanyOutdated(v.Cluster(), zoneOf(v, first), first, now.UnixNano()):
		risk = "they have no certificate of the present company CA"
	}
	if f.need >= firstfiles.Late {
		found.Add(finding.RestartLate, f.name, taskNames(f.due), risk, why)
	} else {
		found.Add(finding.RestartHeld, f.name, taskNames(f.due), risk, why)
	}
	return found
}

// unreadSVID finds the tasks that have read an earlier certificate, and not the newest one.
func (f *serviceFiles) unreadSVID(v *store.View, now time.Time) (found finding.List) {
	// During an update, only some tasks may have a signal or a command. Those matter more.
	tasks := slices.DeleteFunc(slices.Clone(f.svidUnread), func(t *api.Task) bool {
		return t.Spec.IdentityOnChange() == api.OnChange_ON_CHANGE_UNSPECIFIED
	})
	wasTold := len(tasks) > 0
	if !wasTold {
		tasks = f.svidUnread
	}
	if len(tasks) == 0 {
		return nil
	}
	first := slices.MinFunc(tasks, func(a, b *api.Task) int {
		return cmp.Compare(a.Status.Reloading.ReadExpiresNs, b.Status.Reloading.ReadExpiresNs)
	})
	expires := time.Unix(0, first.Status.Reloading.ReadExpiresNs)
	fate, isUrgent := ending(expires, now), firstfiles.AboutToExpire(expires.Sub(now), lifetime(v, first))
	if hasLeft(v.Cluster().GetWorkloadCa(), first.Status.Reloading.ReadIssuer) {
		fate, isUrgent = "is from a CA that has left the bundle, and "+fate, true
	}
	switch names, how := taskNames(tasks), f.howToFollow(wasTold); {
	case !wasTold:
		found.Add(finding.SVIDUnread, f.name, names, fate, how)
	case isUrgent:
		found.Add(finding.SVIDStale, f.name, names, fate, how)
	default:
		found.Add(finding.SVIDIgnored, f.name, names, fate, how)
	}
	return found
}

// hasLeft reports whether the bundle lacks the CA with the key identifier. It returns false for an
// empty identifier.
func hasLeft(w *api.WorkloadCA, keyID []byte) bool {
	return len(keyID) > 0 && !slices.ContainsFunc(w.Bundle(), func(der []byte) bool {
		cert, err := x509.ParseCertificate(der)
		return err == nil && bytes.Equal(cert.SubjectKeyId, keyID)
	})
}

// unreadBundle finds the tasks that do not know the newest CA.
func (f *serviceFiles) unreadBundle(v *store.View, now time.Time) (found finding.List) {
	if len(f.bundleUnread) == 0 {
		return nil
	}
	when := "signs already"
	if len(v.Cluster().GetWorkloadCa().GetNextCert()) > 0 {
		when = "is about to sign"
		if signs, _ := identity.StepTimes(v.Cluster()); signs.After(now) {
			when = fmt.Sprintf("signs from %s (%s left)", warden.FormatTime(signs), warden.FormatSpan(signs.Sub(now)))
		}
	}
	found.Add(finding.BundleUnread, f.name, taskNames(f.bundleUnread), when, f.howToFollow(len(f.unset) == 0))
	return found
}

// outputShown bounds the bytes of a reload command's output in a finding.
const outputShown = 300

// nodeTroubles finds failed reload commands, and tasks that their node cannot watch. The view hides
// a command's output from a caller who may not read the service's logs.
func (f *serviceFiles) nodeTroubles() (found finding.List) {
	if len(f.failed) > 0 {
		seen, output := f.failed[0].Status.Reloading, ""
		if text := strings.TrimSpace(seen.CommandOutput); text != "" {
			output = fmt.Sprintf("The end of its output: %q. ", strings.ToValidUTF8(text[max(0, len(text)-outputShown):], ""))
		}
		found.Add(finding.ReloadFailed, f.name, taskNames(f.failed), seen.CommandFailure, output, f.howToCorrectCommand())
	}
	if len(f.unwatched) > 0 {
		found.Add(finding.ReadsUnwatched, f.name, taskNames(f.unwatched), f.unwatched[0].Status.Reloading.Unwatched)
	}
	return found
}

// howToFollow names the settings that help a program which leaves its files unread. wasTold says
// that the program has got a signal or a command. If that command has failed, the advice is to
// correct it.
func (f *serviceFiles) howToFollow(wasTold bool) string {
	if len(f.failed) > 0 && f.failed[0].Spec.IdentityOnChange() == api.OnChange_ON_CHANGE_COMMAND {
		return f.howToCorrectCommand()
	}
	setting := func(value string) string {
		if stack := f.stack(); stack != "" {
			instead := ""
			if f.service.GetSpec().GetTask().GetIdentity().GetSignal() != "" {
				instead = " in place of the signal"
			}
			return "set `x-warden: {identity_files: {on_change: " + value + "}}`" + instead + " in the file of stack " + stack
		}
		return "run `wardenctl service update --identity-files on-change=" + value + " " + f.name + "`"
	}
	how := "If the program cannot reload, " + setting("restart")
	if !firstfiles.Restartable(f.service) {
		how = "If the program cannot reload, " + HowToReplace(f.service)
	}
	if !wasTold {
		how += ". If it reloads by itself, " + setting("self")
	}
	return how
}

// howToCorrectCommand says how to change the reload command. For a service of a stack, it names the
// stack file, because the next deploy would undo a `service update`.
func (f *serviceFiles) howToCorrectCommand() string {
	if stack := f.stack(); stack != "" {
		return "Correct `x-warden.reload_command` in the file of stack " + stack
	}
	return "Correct the reload command with `wardenctl service update --reload-cmd COMMAND " + f.name + "`"
}

// stack returns the name of the service's stack for a message, or "" if it has none.
func (f *serviceFiles) stack() string {
	return warden.Clip(f.service.GetSpec().GetLabels()[api.StackLabel])
}

// ending says when a certificate expires, or has expired.
func ending(expires, now time.Time) string {
	if expires.After(now) {
		return "expires at " + warden.FormatTime(expires)
	}
	return "expired at " + warden.FormatTime(expires)
}
