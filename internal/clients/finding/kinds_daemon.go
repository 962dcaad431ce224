package finding

import "warden/policy"

// These kinds are about the daemon that answers. The general alert names that daemon if a code
// begins with "daemon-".
var (
	Locked = declare(Problem, "daemon-locked", Kind{Alert: "WardenManagerLocked",
		Text:     "this manager is locked",
		Remedies: []Remedy{Unlock},
		Manual:   "secure/keys.md#lock-and-unlock-managers"})
	NotJoined = declare(Problem, "daemon-not-joined", Kind{Alert: "WardenNodeNotInCluster",
		Text: "this node is not in a cluster",
		Remedies: []Remedy{
			atHost("Join a cluster", "wardenctl swarm join --token $Token $Address"),
			atHost("Or create one", "wardenctl swarm init")},
		Manual: "operate/nodes.md#add-a-worker"})
	Evicted = declare(Problem, "daemon-evicted", Kind{Alert: "WardenNodeNotInCluster",
		Text:     "this node was removed from its cluster",
		Remedies: []Remedy{atHost("Join as a new node", "wardenctl swarm join --token $Token $Address")},
		Manual:   "operate/nodes.md#add-a-worker"})
	NotRunning = declare(Problem, "daemon-not-running", Kind{
		Text:   "the daemon is $State",
		Means:  "The daemon is starting, or has failed. Its log says why.",
		Manual: "start/troubleshooting.md#a-node-is-down"})
	Trouble = declare(Problem, "daemon-trouble", Kind{
		Text:   "$Text",
		Means:  "Something on the host keeps the node from working, such as a full disk or a port in use. The hint says what to do.",
		Manual: "operate/failures.md"})
	Rootless = declare(Note, "daemon-without-root", Kind{
		Text:   "this daemon runs without root, so its node runs no tasks and answers no published port",
		Manual: "operate/without-root.md"})
	NoStatus = declare(Problem, "daemon-no-status", Kind{
		Text:   "the cluster's status is unknown: $Why",
		Manual: "start/troubleshooting.md#no-manager-answers"})
	Disconnected = declare(Problem, "daemon-disconnected", Kind{Alert: "WardenNoSession",
		Text:     "this node is not connected to any manager",
		Remedies: []Remedy{reconnect, reconnectNew},
		Manual:   "operate/nodes.md#addresses-of-managers"})
	NeedsApproval = declare(Problem, "daemon-needs-approval", Kind{
		Text: "this node waits for approval, since its certificate expired more than 90 days ago, " +
			"the root CA was replaced or the cluster was restored",
		Takes:    []string{Node},
		Remedies: []Remedy{inLine(do(policy.Maintain, "Approve the node, on a manager", "wardenctl node approve $Node"))},
		Manual:   "secure/ca.md#back-after-a-long-absence"})
	NotYetValid = declare(Problem, "daemon-certificate-early", Kind{
		Text: "this node's certificate is valid from $Begin, but this host's clock says $Now: correct the clock",
		Remedies: []Remedy{inLine(asAdmin("If the clock is right and was ahead before, reset the time on a manager, "+
			"which revokes all join tokens and invitations", "wardenctl swarm reset-time"))},
		Manual: "operate/failures.md#reset-the-time"})
	Expired = declare(Problem, "daemon-certificate-expired", Kind{Alert: "WardenCertificateExpires",
		Text: "this node's certificate expired at $End; this host's clock says $Now",
		Means: "This node's certificate has expired, or the host's clock is ahead. Check the clock, and that the node reaches a manager. " +
			"The node then renews the certificate by itself, or after more than 90 days waits for approval.",
		Manual: "secure/ca.md#back-after-a-long-absence"})
	SVIDExpired = declare(Problem, "daemon-svid-expired", Kind{Alert: "WardenSVIDExpires",
		Text:   "the SVID of a task on this node expired at $End; its renewal needs a session with a manager that has a leader",
		Manual: "run/identities.md#lifetimes"})
	IssuerUnreachable = declare(Problem, "daemon-issuer-unreachable", Kind{AllZones: true,
		Text:     "OIDC issuer $Issuer: this manager cannot fetch its keys from $URL, so logins may fail: $Why",
		Remedies: []Remedy{see("See the issuers", "wardenctl oidc ls")},
		Manual:   "reference/logins.md#the-providers-keys"})
	HostNote = declare(Note, "daemon-host", Kind{
		Text:   "$Text",
		Means:  "The host has a weakness, such as swap, or a zone key that the charter does not use.",
		Manual: "secure/keys.md#keys-in-memory"})
)
