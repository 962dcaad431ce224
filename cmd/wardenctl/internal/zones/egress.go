package zones

import (
	"errors"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/network/egress"
)

const egressHelp = `

With --egress listed, tasks reach only the listed destinations outside the cluster, and cannot use the host network. A destination
is ADDRESS[/BITS][:PORT[-PORT]][/tcp|/udp|/icmp]. A port without a protocol means TCP, but port 53 also means UDP. An address alone
allows all protocols and ports. Tasks resolve outside names only if the list has their resolver. The log destinations and shares
that services name must be on the list too. A change cuts the connections that it forbids. The zone's published ports stay open.`

const (
	egressFlagsText = "an egress list"
	egressModeHelp  = "whether tasks reach every address outside the cluster, or only the listed ones"
	egressAddHelp   = "add `DESTINATION` to the egress list, such as 10.1.2.3:5432 or 0.0.0.0/0:443 (repeatable)"
)

func newEgressFlags(flags *pflag.FlagSet, policy *api.TaskPolicy) {
	opt.Var(flags, &policy.EgressListed, "egress", "listed|open", egressModeHelp+" (default open)", either("listed|open", "listed"))
	flags.Var(destinations(&policy.EgressAllowed), "egress-add", egressAddHelp)
}

func updateEgressFlags(flags *pflag.FlagSet, r *api.UpdateZoneRequest) {
	switchFlag(flags, &r.EgressListed, "egress", "listed|open", "listed", egressModeHelp)
	flags.Var(destinations(&r.EgressAdd), "egress-add", egressAddHelp)
	flags.Var(destinations(&r.EgressRemove), "egress-rm", "remove `DESTINATION` from the egress list (repeatable)")
}

// destinations returns a repeatable flag that appends to entries. One value may hold the whole text
// of a file.
func destinations(entries *[]string) pflag.Value {
	return &opt.EachOf{Kind: "destination", Take: func(text string) error {
		rules, err := egress.ParseAll([]string{text})
		if err != nil {
			return errors.New(err.Error() + ": " + warden.HintOf(err))
		}
		if len(rules) == 0 {
			return errors.New("want an address, such as 10.1.2.3:5432")
		}
		for _, r := range rules {
			*entries = append(*entries, r.String())
		}
		return nil
	}}
}

// warnOfEgress prints the warnings for a change of the list that UpdateZone does not get to see.
func warnOfEgress(c *cli.Run, zone string, was, is *api.TaskPolicy, r *api.UpdateZoneRequest) {
	for _, warning := range is.EgressWarnings(zone, was, r) {
		c.Warn("%s", warning)
	}
}
