package main

import (
	"context"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
)

// listenFlag adds --listen-addr.
func listenFlag(flags *pflag.FlagSet, address *string) {
	flags.StringVar(address, "listen-addr", "", "`ADDRESS` where this node listens as a manager: an interface or IP address, with an optional :PORT; the node keeps the address until the daemon's --listen changes (default: the daemon's --listen)")
}

// knowsListen refuses a listen address that the daemon would ignore. Errors: CodeUnsupported.
func (d *daemon) knowsListen(ctx context.Context, address string) error {
	if address == "" {
		return nil
	}
	info, err := d.local.Info(ctx, &api.InfoRequest{})
	if err != nil || info.GetApplyVersion() >= warden.HabitsVersion {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "the daemon runs a version that does not know --listen-addr"),
		"start the daemon with --listen, or restart it with the version of this wardenctl")
}
