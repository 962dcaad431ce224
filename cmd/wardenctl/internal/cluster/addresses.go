package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/pflag"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
)

// dataPathFlag adds --data-path-port. byDefault is appended to the flag's help.
func dataPathFlag(flags *pflag.FlagSet, port *uint32, byDefault string) {
	opt.Var(flags, port, "data-path-port", "port", "UDP `PORT` for the traffic between nodes, which use the next port, too"+byDefault,
		settings.ParseDataPathPort)
}

// knows refuses the first used flag that the daemon is too old for. It asks the daemon at most
// once. Errors: CodeUnsupported.
func knows(ctx context.Context, d *cli.Daemon, flags []cli.Feature) error {
	flags = slices.DeleteFunc(flags, func(f cli.Feature) bool { return !f.Used })
	if len(flags) == 0 {
		return nil
	}
	info, err := d.Info(ctx)
	for _, f := range flags {
		err = cmp.Or(err, cli.Knows(info, f.Version, f.Name))
	}
	return err
}

// listenFlag adds --listen-addr.
func listenFlag(flags *pflag.FlagSet, address *string) {
	flags.StringVar(address, "listen-addr", "",
		"`ADDRESS` where this node listens as a manager: an interface or IP address, with an optional :PORT; "+
			"the node keeps the address until the daemon's --listen changes (default: the daemon's --listen)")
}

// knowsListen refuses a listen address that the daemon would ignore. The hint also names --listen,
// which needs no upgrade.
func knowsListen(ctx context.Context, d *cli.Daemon, address string) error {
	err := knows(ctx, d, []cli.Feature{{address != "", warden.HabitsVersion, "--listen-addr"}})
	if warden.CodeOf(err) == warden.CodeUnsupported {
		return warden.Hint(err, "start the daemon with --listen, or "+warden.HintOf(err))
	}
	return err
}
