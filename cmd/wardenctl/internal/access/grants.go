package access

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/policy"
)

const rolesHelp = `Five roles apply to zones:
  viewer      lists and inspects
  observer    also reads logs, but no values
  drainer     is a viewer who also drains and removes workers
  deployer    reads logs and values, runs commands in tasks, and changes services, secrets, configs, networks and volumes.
              A deployer can therefore read every secret of the zone
  maintainer  is a deployer and a drainer who also adds, labels and moves workers

Three roles apply to the whole cluster:
  backup      takes encrypted backups and sees nothing
  auditor     views all zones and reads the audit log
  admin       may do everything`

// roleFlags are --role and --zone, which together make one grant, and --for.
type roleFlags struct {
	role   string
	zones  []string
	period time.Duration
}

func (f *roleFlags) add(flags *pflag.FlagSet, help string) {
	var names []string
	for _, r := range policy.Roles() {
		names = append(names, r.Name)
	}
	opt.Var(flags, &f.role, "role", strings.Join(names, "|"), help, func(s string) (string, error) {
		if f.role != "" {
			return "", errors.New("give one role; `wardenctl operator update --grant-add` adds more")
		}
		if s = strings.ToLower(strings.TrimSpace(s)); !slices.Contains(names, s) {
			return "", errors.New("want one of " + strings.Join(names, ", "))
		}
		return s, nil
	})
	flags.StringSliceVar(&f.zones, "zone", nil, "`ZONE` in which the role applies (repeatable)")
	opt.Var(flags, &f.period, "for", "duration", "end the new grants after this time, such as 4h", opt.ParseDuration)
}

// grants returns the grant that the flags describe, or nil if there is no --role.
func (f *roleFlags) grants(cmd *cobra.Command) ([]*api.Grant, error) {
	switch {
	case f.role != "":
		return []*api.Grant{{Role: f.role, Zones: trimmed(f.zones)}}, nil
	case len(f.zones) > 0:
		return nil, opt.Usage(cmd, "--zone needs --role")
	case f.period != 0 && cmd.Flags().Lookup("grant-add") == nil:
		return nil, opt.Usage(cmd, "--for needs --role")
	}
	return nil, nil
}
