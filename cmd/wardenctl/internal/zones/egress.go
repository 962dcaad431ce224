package zones

import (
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
)

const egressHelp = `

With --egress listed, tasks reach only the listed destinations outside the cluster, and cannot use the host network. A destination
is ADDRESS[/BITS][:PORT[-PORT]][/tcp|/udp|/icmp]. A port without a protocol means TCP, but port 53 also means UDP. An address alone
allows all protocols and ports. Tasks resolve outside names only if the list has their resolver. The log destinations and shares
that services name must be on the list too. A change cuts the connections that it forbids. The zone's published ports stay open.

With --ipv6 allow, the zone's published ports also answer on the nodes' IPv6 addresses, even if the hosts' firewalls deny incoming
traffic, and tasks reach the IPv6 internet. No task restarts. A private IPv6 address needs an entry, such as --egress-add
'[fd12:3456::5]:5432', even with --egress open.`

// warnOfEgress prints the warnings for a change of the list that UpdateZone does not get to see.
func warnOfEgress(c *cli.Run, zone string, was, is *api.TaskPolicy, r *api.UpdateZoneRequest) {
	for _, warning := range is.EgressWarnings(zone, was, r) {
		c.Warn("%s", warning)
	}
}
