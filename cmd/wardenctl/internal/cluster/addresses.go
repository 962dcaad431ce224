package cluster

import (
	"github.com/spf13/pflag"

	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
)

// dataPathFlag adds --data-path-port. byDefault is appended to the flag's help.
func dataPathFlag(flags *pflag.FlagSet, port *uint32, byDefault string) {
	opt.Var(flags, port, "data-path-port", "port", "UDP `PORT` for the traffic between nodes, which use the next port, too"+byDefault,
		settings.ParseDataPathPort)
}

// listenFlag adds --listen-addr.
func listenFlag(flags *pflag.FlagSet, address *string) {
	flags.StringVar(address, "listen-addr", "",
		"`ADDRESS` where this node listens as a manager: an interface or IP address, with an optional :PORT; "+
			"the node keeps the address until the daemon's --listen changes (default: the daemon's --listen)")
}
