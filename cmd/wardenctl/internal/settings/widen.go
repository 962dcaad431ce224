package settings

import (
	"slices"
	"strings"

	"warden/api"
	"warden/internal/access/oidcrule"
	"warden/internal/network/egress"
	"warden/internal/state/quota"
	"warden/internal/typed"
	"warden/policy"
	"warden/taskspec"
)

// A judge reports whether the change of one setting may widen access. It is asked only if the
// setting differs, and says yes in doubt.
type judge func(was, is side) bool

// zone returns nil if the record is no zone.
func (s side) zone() *api.Zone {
	z, _ := s.record.(*api.Zone)
	return z
}

func (s side) policy() *api.TaskPolicy { return s.zone().GetTaskPolicy() }

func always(_, _ side) bool    { return true }
func adds(_, is side) bool     { return len(is.only) > 0 }
func removes(was, _ side) bool { return len(was.only) > 0 }

func becomes(word string) judge {
	return func(_, is side) bool { return slices.Contains(is.only, word) }
}

// longer compares durations, of which 0 means no limit.
func longer(was, is side) bool {
	before, _ := typed.Duration(was.only[0]) // The texts are canonical.
	after, _ := typed.Duration(is.only[0])
	return before != 0 && (after == 0 || after > before)
}

func shorter(was, is side) bool { return longer(is, was) }

func addsCapability(was, is side) bool { return adds(was, is) && gainsCapability(was, is) }
func dropsFewer(was, is side) bool     { return removes(was, is) && gainsCapability(was, is) }

// gainsCapability also looks at each protected service. In a strict zone, cap-drop still limits a
// service whose allowance has ordinary confinement.
func gainsCapability(was, is side) bool {
	return slices.ContainsFunc(append(Protect.Get(is.record), ""), func(service string) bool {
		before, after := was.policy().For(service).Values(), is.policy().For(service).Values()
		return len(Without(after.Capabilities(), before.Capabilities())) > 0
	})
}

// addsImage reports whether a new pattern lies outside all the old ones.
func addsImage(was, is side) bool {
	return slices.ContainsFunc(is.only, func(added string) bool {
		return !slices.ContainsFunc(was.policy().Values().AllowedImages(), func(old string) bool {
			folder, isFolder := strings.CutSuffix(old, "/*")
			return old == taskspec.AnyImage || isFolder && strings.HasPrefix(added, folder+"/") || strings.HasPrefix(added, old+"@")
		})
	})
}

func addsDestination(was, is side) bool {
	added, err := egress.ParseAll(is.only)
	old := was.policy()
	list, ofIPv6 := old.EgressList(), egress.ForIPv6(old.GetEgressListed(), old.GetEgressAllowed())
	return err != nil || slices.ContainsFunc(added, func(r egress.Rule) bool {
		calls, applies := r.OverIPv6()
		opensIPv6 := is.policy().GetIpv6Allowed() && applies && !ofIPv6.Allows(calls)
		return opensIPv6 || !list.Allows(r)
	})
}

func givesUpNames(was, is side) bool {
	return slices.ContainsFunc(was.only, func(prefix string) bool { return !is.zone().GetOwned().HasName(prefix) })
}

func givesUpPorts(was, is side) bool {
	lost, err := was.zone().GetOwned().Changed(is.zone().GetOwned(), nil)
	return err != nil || len(lost.GetPortRanges()) > 0
}

func raisesQuota(was, is side) bool {
	return slices.ContainsFunc(slices.Concat(was.only, is.only), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		before, after := limitOf(was.cluster, was.zone(), name), limitOf(is.cluster, is.zone(), name)
		return before != quota.None && (after == quota.None || after > before)
	})
}

func weakensProof(was, is side) bool {
	return oidcrule.EmailProofOf(is.record.(*api.OIDCIssuer)) < oidcrule.EmailProofOf(was.record.(*api.OIDCIssuer))
}

// addsRight reports whether a new grant has a right that the lasting grants did not give.
func addsRight(was, is side) bool {
	had := was.record.(*api.Operator).LastingGrants()
	return slices.ContainsFunc(is.only, func(grant string) bool {
		name, zone, _ := strings.Cut(grant, ":")
		role, known := policy.RoleNamed(name)
		return !known || slices.ContainsFunc(role.Rights, func(right policy.Right) bool { return !policy.Holds(had, right, zone) })
	})
}
