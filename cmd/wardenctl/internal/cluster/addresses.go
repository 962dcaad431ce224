package cluster

import (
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

// knows refuses a flag that the daemon would ignore, because it is older than the apply version.
func knows(ctx context.Context, d *cli.Daemon, version uint32, flag string) error {
	info, err := d.Info(ctx)
	if err != nil || info.GetApplyVersion() >= version {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the daemon runs a version that does not know %s", flag),
		"restart the daemon with the version of this wardenctl")
}

// listenFlag adds --listen-addr.
func listenFlag(flags *pflag.FlagSet, address *string) {
	flags.StringVar(address, "listen-addr", "",
		"`ADDRESS` where this node listens as a manager: an interface or IP address, with an optional :PORT; "+
			"the node keeps the address until the daemon's --listen changes (default: the daemon's --listen)")
}

// knowsListen refuses a listen address that the daemon would ignore. Errors: CodeUnsupported.
func knowsListen(ctx context.Context, d *cli.Daemon, address string) error {
	if address == "" {
		return nil
	}
	info, err := d.Info(ctx)
	if err != nil || info.GetApplyVersion() >= warden.HabitsVersion {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the daemon runs a version that does not know --listen-addr"),
		"start the daemon with --listen, or restart it with the version of this wardenctl")
}
