package finding

import "warden/policy"

// These kinds say that something was stolen, or show a thief a way in.
var (
	NodeKeyCopied = declare(Problem, "node-key-copied", Kind{Hidden: true, Alert: "WardenKeyCopied",
		Text:  "$Host ($Node): $Text",
		Means: "Another host has used a node's key.",
		Remedies: []Remedy{
			do(policy.Maintain, "Remove the node for good, and give its secrets new values", "wardenctl node rm --compromised --rotate $Node")},
		Manual: "operate/nodes.md#a-compromised-node"})
	OperatorKeyCopied = declare(Problem, "operator-key-copied", Kind{AllZones: true, Hidden: true, Alert: "WardenKeyCopied",
		Text:     "operator $Operator: $Alarm, so the operator's context was copied",
		Takes:    []string{Key},
		Remedies: []Remedy{inLine(removeKey)},
		Manual:   "secure/threats.md#a-stolen-operator-key"})
	DownWithSecrets = declare(Note, "node-down-with-secrets", Kind{Hidden: true, Alert: "WardenSilentNodeHasSecrets",
		Text: "$Host ($Node): is $Down, and may still have these secrets: $Secrets",
		Remedies: []Remedy{inLine(do(policy.Maintain, "If the host is stolen, remove the node for good",
			"wardenctl node rm --compromised --rotate $Node"))},
		Manual: "operate/nodes.md#what-a-silent-node-still-has"})
	StolenUsable = declare(Warning, "stolen-usable", Kind{Hidden: true,
		Text: "a thief can still use $What: $How",
		Means: "A secret or a key that a compromised node had may still work, or tasks may still trust a stolen workload CA. " +
			"Take the step that the finding names: it makes the stolen value useless, or records that you have revoked the value.",
		Manual: "operate/nodes.md#what-a-thief-can-still-use"})
	// This is a problem, because such a pin has undone a rotation or escaped one.
	StolenPinned = declare(Problem, "stolen-pinned", Kind{Hidden: true,
		Text:  "service $Service pins $Secret@$N, which the compromised node $Thief had",
		Takes: []string{"Reference"},
		Remedies: []Remedy{inLine(do(policy.Deploy, "Let it follow the new value",
			"wardenctl service update --secret-add $Reference $Service"))},
		Manual: "operate/nodes.md#services-with-stolen-values"})
	StolenRetried = declare(Problem, "stolen-retried", Kind{Hidden: true,
		Text: "the paused update of service $Service gives its retries $Secret@$N, which the compromised node $Thief had",
		Remedies: []Remedy{
			ReadLogs,
			inLine(do(policy.Deploy, "Make the new value work, and continue the update", Continue.Command))},
		Manual: "operate/nodes.md#services-with-stolen-values"})
	StolenInTasks = declare(Note, "stolen-in-tasks", Kind{Hidden: true,
		Text:     "tasks of these services still have an old value of a secret that a compromised node had: $Services",
		Remedies: []Remedy{inLine(see("See whether the tasks are being replaced", SeeTasks.Command))},
		Manual:   "operate/nodes.md#services-with-stolen-values"})
	StolenFromJob = declare(Warning, "stolen-from-job", Kind{Hidden: true,
		Text:  "job $Service: a compromised node had a secret of this job, and that value may still work",
		Takes: []string{Secret},
		Remedies: []Remedy{inLine(do(policy.Deploy, "Make new values, and end the old ones at once",
			"wardenctl secret rotate --job --compromised $Secret"))},
		Manual: "run/renewal.md#evictions-and-restores"})
	StolenZoneKey = declare(Warning, "stolen-zone-key", Kind{Hidden: true,
		Text:     "$Text",
		Means:    "A compromised node had the key of a guarded zone.",
		Remedies: []Remedy{see("See how an owner replaces the zone key", "wardenctl zone rotate-key --help")},
		Manual:   "secure/guarded-zones.md#a-stolen-zone-key"})
	StolenSVIDs = declare(Problem, "stolen-svids", Kind{AllZones: true, Hidden: true,
		Text: "the SVIDs of a compromised node are still trusted, " +
			"because the maintainer who removed it has used up their urgent rotations",
		Remedies: []Remedy{inLine(asAdmin("Replace the workload CA at once", "wardenctl identity rotate --compromised"))},
		Manual:   "secure/ca.md#after-a-theft"})
	IssuingExposed = declare(Problem, "issuing-ca-exposed", Kind{AllZones: true, Hidden: true,
		Text:     "a removed manager knows the key of the issuing CA",
		Detail:   "$How",
		Remedies: []Remedy{replaceCA},
		Manual:   "operate/nodes.md#a-compromised-manager"})
	KeysExposed = declare(Problem, "keys-exposed", Kind{AllZones: true, Hidden: true,
		Text:     "the cluster has yet to replace the keys that a removed manager knows",
		Remedies: []Remedy{seeCA},
		Manual:   "operate/nodes.md#a-compromised-manager"})
	MissedRoot = declare(Note, "manager-missed-root", Kind{AllZones: true, Hidden: true,
		Text:     "manager $Host has missed the root rotation, and gets all keys when it comes back",
		Remedies: []Remedy{inLine(asAdmin("If you do not trust its disk, remove it for good", "wardenctl node rm --force $Node"))}})
	WeakBinding = declare(Note, "oidc-binding-weak", Kind{AllZones: true, Hidden: true,
		Text:     "$Text",
		Means:    "An OIDC binding may admit strangers.",
		Remedies: []Remedy{see("See the operators", "wardenctl operator ls")}})
	BindingPattern = declare(Note, "oidc-binding-pattern", Kind{AllZones: true, Hidden: true,
		Text:     "$Text",
		Means:    "An OIDC binding has a `*`, which is not a wildcard, so the binding probably admits nobody.",
		Remedies: []Remedy{see("See the operators", "wardenctl operator ls")}})
	WeakCharter = declare(Note, "charter-weak", Kind{Hidden: true,
		Text:     "$Text",
		Means:    "The charter of a guarded zone protects less than it seems to, or cannot be read.",
		Remedies: []Remedy{seeZone}})
)
