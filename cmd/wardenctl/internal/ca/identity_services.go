package ca

import (
	"slices"
	"time"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
)

// This file has the texts that say what a change of the workload CA means for services.

func isExposed(s *api.ServiceIdentity) bool  { return s.GetExposed() > 0 }
func isAwaited(s *api.ServiceIdentity) bool  { return s.GetAwaited() > 0 }
func hasNotRead(s *api.ServiceIdentity) bool { return s.GetBundleUnread() > 0 }
func isUnset(s *api.ServiceIdentity) bool    { return s.GetUnset() > 0 }

// where returns the services for which keep is true.
func where(st *api.IdentityStatusReply, keep func(*api.ServiceIdentity) bool) []*api.ServiceIdentity {
	return slices.DeleteFunc(slices.Clone(st.GetServices()), func(s *api.ServiceIdentity) bool { return !keep(s) })
}

// servicesText names the first few services, each with the reason if its restart is held up. It
// returns "" for none.
func servicesText(services []*api.ServiceIdentity) string {
	var names []string
	for i, s := range services {
		if names = append(names, s.GetName()); s.GetObstacle() != "" {
			names[i] += " (held up: " + s.GetObstacle() + ")"
		}
	}
	return ui.Clean(namelist.Some(names, 10))
}

// around returns the names of the services between two texts, or "" if there are no services.
func around(before string, services []*api.ServiceIdentity, after string) string {
	if len(services) == 0 {
		return ""
	}
	return before + servicesText(services) + after
}

// timeLeft says how long a program has to read the new bundle.
func timeLeft(st *api.IdentityStatusReply, now time.Time) string {
	switch left := time.Unix(0, st.GetStepEarliestNs()).Sub(now); {
	case len(st.GetCa().GetNextCert()) == 0:
		return "the new CA signs already"
	case left > 0:
		return "the new CA signs in " + ui.Span(left)
	}
	return "the new CA is about to sign"
}

// sayWhatIsLeft names the services that need an operator after a rotation. wasStolen says that a
// thief can use the old CA.
func sayWhatIsLeft(c *cli.Run, st *api.IdentityStatusReply, wasStolen bool) {
	exposed := where(st, isExposed)
	switch {
	case len(exposed) > 0:
		c.Printf("A thief can still use the old CA against these services, whose programs may still trust it: %s.\n"+
			"Replace their tasks with `wardenctl identity restart`. `wardenctl status` lists them until then.\n", servicesText(exposed))
	case wasStolen && st.GetCa().GetExposedBefore() == 0:
		// A rotation by release 0.5 has left no list.
		c.Println("A program that has not read the new bundle still trusts the old CA: " +
			"replace its tasks with `wardenctl service update --force`.")
	case len(where(st, hasNotRead)) > 0:
		c.Warn("these services have not read the new bundle, and may refuse the new CA: %s; see `wardenctl status`",
			servicesText(where(st, hasNotRead)))
	}
	if wasStolen {
		c.Println("Programs outside the cluster trust the old CA until they have the new `wardenctl identity bundle`.")
	}
}
