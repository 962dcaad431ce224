package cluster

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
)

// dataPathFlag adds --data-path-port. byDefault is appended to the flag's help.
func dataPathFlag(flags *pflag.FlagSet, port *uint32, byDefault string) {
	opt.Var(flags, port, "data-path-port", "port", "UDP `PORT` for the traffic between nodes, which use the next port, too"+byDefault,
		parseDataPathPort)
}

// parseDataPathPort reads a port. As in Docker, 0 stands for the default.
func parseDataPathPort(text string) (uint32, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0, errors.New("write a port number, such as 51830")
	}
	return api.DataPathOf(uint32(port)).Ports()[0], nil
}

// knowsIf checks the daemon with cli.Knows if the flag is used.
func knowsIf(ctx context.Context, d *cli.Daemon, used bool, version uint32, flag string) error {
	if !used {
		return nil
	}
	info, err := d.Info(ctx)
	return cmp.Or(err, cli.Knows(info, version, flag))
}

// listenFlag adds --listen-addr.
func listenFlag(flags *pflag.FlagSet, address *string) {
	flags.StringVar(address, "listen-addr", "",
		"`ADDRESS` where this node listens as a manager: an interface or IP address, with an optional :PORT; "+
			"the node keeps the address until the daemon's --listen changes (default: the daemon's --listen)")
}

func knowsListen(ctx context.Context, d *cli.Daemon, address string) error {
	err := knowsIf(ctx, d, address != "", warden.HabitsVersion, "--listen-addr")
	if warden.CodeOf(err) == warden.CodeUnsupported {
		return warden.Hint(err, "start the daemon with --listen, or "+warden.HintOf(err))
	}
	return err
}
