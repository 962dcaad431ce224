package main

import (
	"errors"

	"github.com/spf13/pflag"
)

const readAPIHelp = `

--docker-api read-only is for proxies and monitoring. A task that mounts /var/run/docker.sock or /run/docker.sock then gets a read-only Docker API in
that place, on any node. The API shows the services, tasks, nodes and networks of the zone with their labels, but no environment, commands or configs.
A zone that allows the socket's path as a bind mount still gives its tasks the engine's own socket.`

func readAPIFlag(flags *pflag.FlagSet, on **bool) {
	flagOf(flags, on, "docker-api", "read-only|off", "whether a mount of /var/run/docker.sock gives a task a read-only API of the zone (off in a new zone)", func(s string) (*bool, error) {
		if s != "read-only" && s != "off" {
			return nil, errors.New("want read-only or off")
		}
		return new(s == "read-only"), nil
	})
}
