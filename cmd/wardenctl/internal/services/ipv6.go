package services

import (
	"context"
	"fmt"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/internal/network/ipv6"
)

// sayWithoutIPv6 notes why the service's tasks have no IPv6 although their zone allows it. It says
// nothing if a record cannot be read.
func sayWithoutIPv6(ctx context.Context, c *cli.Run, d *cli.Daemon, s *api.Service, local bool) {
	spec := s.GetSpec().GetTask()
	why, networkIDs := sysctlAgainstIPv6(spec), spec.NetworkIDs()
	if why == "" && len(networkIDs) == 0 {
		return
	}
	zones, _ := cli.Listed(ctx, d, api.Kind_KIND_ZONE, local, (*api.Object).GetZone, spec.GetZone())
	if len(zones) != 1 || !zones[0].GetTaskPolicy().GetIpv6Allowed() {
		return
	}
	if why == "" {
		networks, _ := cli.Listed(ctx, d, api.Kind_KIND_NETWORK, local, (*api.Object).GetNetwork, networkIDs...)
		why = mtuAgainstIPv6(networks)
	}
	if why != "" {
		c.Note("the tasks of service %s have no IPv6, because %s", s.GetSpec().GetName(), why)
	}
}

func sysctlAgainstIPv6(spec *api.TaskSpec) (why string) {
	if name := ipv6.DisabledBy(spec.GetContainer().GetSysctls()); name != "" {
		return "the service sets the sysctl " + name
	}
	return ""
}

func mtuAgainstIPv6(networks []*api.Network) (why string) {
	for _, n := range networks {
		if n.GetMtu() != 0 && n.GetMtu() < ipv6.MinMTU {
			return fmt.Sprintf("network %s has an MTU of %d, and IPv6 needs %d", n.GetName(), n.GetMtu(), ipv6.MinMTU)
		}
	}
	return ""
}
