package zones

import (
	"cmp"
	"strings"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

const ownedHelp = `

A zone can own prefixes of names and ranges of published ports. Other zones then cannot take these for new services, containers,
aliases, stacks, networks, secrets or configs. The cluster chooses the ports of the zone's services from its ranges first.`

// ownedFlagsText names the flags in the refusal of a cluster that is not upgraded.
const ownedFlagsText = "a prefix of names or a range of ports"

// ownedFlags declares --name-prefix and --port-range, with the suffix. *owned stays nil unless one
// of them is given. verb begins the help of both.
func ownedFlags(flags *pflag.FlagSet, owned **api.Owned, suffix, verb string) {
	declare := func(name, kind, help string, take func(o *api.Owned, text string) error) {
		flags.Var(&opt.EachOf{Kind: kind, Take: func(list string) (err error) {
			*owned = cmp.Or(*owned, &api.Owned{})
			for text := range strings.SplitSeq(list, ",") {
				err = cmp.Or(err, take(*owned, text))
			}
			return err
		}}, name+suffix, verb+help+" (repeatable)")
	}
	declare("name-prefix", "prefix", " the names that begin with this prefix, such as shop", func(o *api.Owned, text string) error {
		prefix, err := api.ParseNamePrefix(text)
		o.NamePrefixes = append(o.NamePrefixes, prefix)
		return err
	})
	declare("port-range", "range", " these published ports, such as 8000-8099", func(o *api.Owned, text string) error {
		ports, err := api.ParseOwnedPorts(text)
		o.PortRanges = append(o.PortRanges, ports)
		return err
	})
}
