package main

import (
	"context"
	"errors"
	"strconv"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
)

// dataPathFlag adds --data-path-port. byDefault is appended to the flag's help.
func dataPathFlag(flags *pflag.FlagSet, port *uint32, byDefault string) {
	flagOf(flags, port, "data-path-port", "port", "UDP `PORT` for the traffic between nodes, which use the next port, too"+byDefault, parseDataPathPort)
}

// parseDataPathPort reads a port. As in Docker, 0 stands for the default.
func parseDataPathPort(text string) (uint32, error) {
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0, errors.New("write a port number, such as 51830")
	}
	return api.DataPathOf(uint32(port)).Ports()[0], nil
}

// knowsDataPath refuses to create a cluster with a data path port that the daemon would ignore.
func (d *daemon) knowsDataPath(ctx context.Context, port uint32) error {
	if api.DataPathOf(port) == warden.TunnelPort {
		return nil
	}
	return d.knows(ctx, warden.DataPathVersion, "--data-path-port")
}

// knows refuses a flag that the daemon would ignore, because it is older than the apply version.
func (d *daemon) knows(ctx context.Context, version uint32, flag string) error {
	info, err := d.local.Info(ctx, &api.InfoRequest{})
	if err != nil || info.GetApplyVersion() >= version {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the daemon runs a version that does not know %s", flag),
		"restart the daemon with the version of this wardenctl")
}
