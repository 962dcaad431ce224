package main

import (
	"log/slog"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/internal/placing/rootless"
	"warden/network/plane"
)

func releasePortCommand() *cobra.Command {
	var stateDir func() (string, error)
	cmd := &cobra.Command{
		Use:   "release-port PORT[-PORT][/udp]...",
		Short: "Hand a port that a program of this host had over to a service",
		Long: `Hand a port that a program of this host had over to the service that publishes it.

A node keeps the port of a program while the program restarts, and over a reboot, so that no service can answer in its place.
Run this command after you have stopped the program for good. It fails while the program still listens.`,
		Example: "  systemctl disable --now nginx\n  warden release-port 80 443",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ports, err := parsePorts(args)
			if err != nil {
				return err
			}
			dir, err := stateDir()
			if err != nil {
				return err
			}
			if isRootless(dir) {
				return warden.Errorf(warden.CodeUnsupported, "releasing ports", "this node keeps no ports, because %s", rootless.Why)
			}
			cfg := plane.Config{StateDir: dir, Version: version, Logger: slog.New(slog.DiscardHandler)}
			return warden.Wrap("releasing "+strings.Join(args, ", "), plane.Release(cmd.Context(), cfg, ports))
		},
	}
	stateDir = stateDirFlag(cmd, "directory for the keys and the state of this node")
	return cmd
}

// parsePorts reads ports and ranges, such as 80, 53/udp and 21000-21999/tcp. Errors: CodeUsage.
func parsePorts(args []string) (ports []*api.HostPort, err error) {
	protocols := map[string]api.Protocol{"": api.Protocol_PROTOCOL_TCP, "tcp": api.Protocol_PROTOCOL_TCP, "udp": api.Protocol_PROTOCOL_UDP}
	for _, arg := range args {
		numbers, word, _ := strings.Cut(arg, "/")
		from, to, isRange := strings.Cut(numbers, "-")
		if !isRange {
			to = from
		}
		first, badFirst := strconv.ParseUint(from, 10, 16)
		last, badLast := strconv.ParseUint(to, 10, 16)
		protocol, ok := protocols[strings.ToLower(word)]
		if !ok || badFirst != nil || badLast != nil || first == 0 || last < first {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "reading the ports", "%q is not a port", warden.Clip(arg)),
				"write a port or a range, such as 80, 53/udp or 21000-21999")
		}
		for port := first; port <= last; port++ {
			ports = append(ports, &api.HostPort{Protocol: protocol, Port: uint32(port)})
		}
	}
	return ports, nil
}
