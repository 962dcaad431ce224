package finding

// These kinds are about IPv4 and IPv6 towards the outside. None is a problem, because a cluster may
// be cut off from the internet on purpose.
var (
	NoWayOut = declare(Note, "no-way-out", Kind{
		Text:   "tasks on $Hosts cannot reach the internet, because these hosts have no default route that tasks can use",
		Means:  "A host has no route to the internet, neither in IPv4 nor in IPv6. That is no fault in a closed network.",
		Manual: noWayOut})
	IPv6Forbidden = declare(Warning, "ipv6-forbidden", Kind{
		Text: "tasks on $Hosts cannot reach the internet, because these hosts have a default route only in IPv6, which zone $Zone forbids",
		Remedies: []Remedy{inLine(asAdmin("Allow IPv6, which also opens the zone's published ports to IPv6 clients",
			"wardenctl zone update --ipv6 allow $Zone"))},
		Manual: noWayOut})
	IPv6Missing = declare(Warning, "ipv6-missing", Kind{
		Text:   "zone $Zone allows IPv6, but tasks on $Hosts have none, because $Why",
		Hint:   "$How",
		Manual: "reference/host-network.md#ipv6"})
	IPv6Unrouted = declare(Note, "ipv6-unrouted", Kind{
		Text:   "zone $Zone allows IPv6, but tasks on $Hosts cannot reach the IPv6 internet, because these hosts have no default route for it",
		Manual: noWayOut})
	AddressOpen = declare(Warning, "node-address-open", Kind{Hidden: true,
		Text: "$Host ($Node): tasks of zone $Zone can call its programs at $Address, an address that only the node itself reports",
		Remedies: []Remedy{inLine(asAdmin("If the host has this address, keep tasks from it",
			"wardenctl node update --address-add $Address $Node"))},
		Manual: "reference/networks.md#ipv6"})
	AddressesUnknown = declare(Note, "node-addresses-unknown", Kind{Hidden: true,
		Text: "tasks of zone $Zone may be able to call the programs of $Hosts over IPv6, " +
			"because a node without root reports no IPv6 addresses",
		Remedies: []Remedy{inLine(asAdmin("If such a host has an IPv6 address, keep tasks from it",
			"wardenctl node update --address-add $Address $Node"))},
		Manual: "reference/networks.md#ipv6"})
)

const noWayOut = "start/troubleshooting.md#a-task-cannot-reach-an-outside-host"
