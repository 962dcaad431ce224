package finding

import "warden/policy"

// These kinds are about locks, certificates and logins.
var (
	AutolockOff = declare(Note, "autolock-off", Kind{AllZones: true, Alert: "WardenLockWeakened",
		Text:     "autolock is off: a manager's disk can be read without a key",
		Remedies: []Remedy{asAdmin("Turn autolock on, and keep the key that the command prints", "wardenctl swarm update --autolock")}})
	SharesDropped = declare(Note, "unlock-shares-dropped", Kind{AllZones: true, Alert: "WardenLockWeakened",
		Text:   "the unlock key has had no shares since $Time: $Effect",
		Advice: "Make new shares with $Command",
		Remedies: []Remedy{
			asAdmin("Make new shares", "wardenctl swarm unlock-key --rotate --shares $N --threshold $K"),
			inLine(asAdmin("Or accept that one person can open a manager's disk",
				"wardenctl swarm update --unlock-shares optional"))}})
	OldUnlockKey = declare(Note, "unlock-key-old", Kind{Alert: "WardenOldUnlockKey",
		Text:   "$Host ($Node): still sealed $How",
		Means:  "A manager has not followed the last change of autolock or of the unlock key.",
		Manual: "secure/keys.md#replace-the-unlock-key"})
	UnlockProgramFailing = declare(Problem, "unlock-program-failing", Kind{Alert: "WardenUnlockProgramFailing",
		Text: "$Host ($Node): may stay locked after a restart: $Why",
		Remedies: []Remedy{asAdmin("After you have repaired the unlock program or the TPM, let the managers use it at once",
			"wardenctl swarm rotate-dek")},
		Manual: "secure/keys.md#when-the-program-fails"})
	ManagerHostNote = declare(Note, "manager-host", Kind{
		Text:   "$Host ($Node): $Text",
		Means:  "A manager's host guards its keys weakly, for example because it has swap.",
		Manual: "secure/keys.md#keys-in-memory"})
	LeavesRotating = declare(Note, "certificates-rotating", Kind{AllZones: true, Alert: "WardenNodesMissedRotation",
		Text:     "$N of $All nodes have a certificate of issuing CA generation $Generation",
		Remedies: []Remedy{seeCA}})
	KeysRotating = declare(Note, "keys-rotating", Kind{AllZones: true, Alert: "WardenRotationStuck",
		Text:   "$N of $All managers have finished the rotation of their keys to generation $Generation",
		Manual: "secure/keys.md#rotate-keys-and-secrets"})
	LeafExpiring = declare(Problem, "certificate-expiring", Kind{Expiry: true, Alert: "WardenNodeCertificatesExpire",
		Text:     "$Host ($Node): certificate ends in $Duration and was not renewed",
		Remedies: []Remedy{AskDaemon},
		Manual:   "reference/keys-and-certificates.md#the-certificate-of-a-node"})
	LeafExpired = declare(Problem, "certificate-expired", Kind{Expiry: true, Alert: "WardenNodeCertificatesExpire",
		Text:     "$Host ($Node): certificate expired at $End; $How",
		Means:    "A node's certificate has expired. The node renews it when it comes back, or after a long time needs approval.",
		Remedies: []Remedy{AskDaemon},
		Manual:   "secure/ca.md#back-after-a-long-absence"})
	RootExpiring = declare(Problem, "root-expiring", Kind{AllZones: true, Expiry: true, Alert: "WardenRootExpires",
		Text:     "the root CA: its certificate is valid until $End, and no node's certificate lasts longer",
		Detail:   "$How",
		Remedies: []Remedy{replaceCA},
		Manual:   "secure/ca.md#rotate-the-root"})
	IssuingExpiring = declare(Problem, "issuing-ca-expiring", Kind{AllZones: true, Expiry: true, Alert: "WardenIssuingCAExpires",
		Text:     "the issuing CA: its certificate is valid until $End, and no node's certificate lasts longer",
		Detail:   "$How",
		Remedies: []Remedy{replaceCA},
		Manual:   "secure/ca.md#where-the-root-key-is"})
	CAEarly = declare(Problem, "ca-early", Kind{AllZones: true,
		Text:     "the $Which CA is only valid from $Begin, and no node gets a certificate until then: $How",
		Remedies: []Remedy{replaceCA},
		Manual:   "operate/failures.md#reset-the-time"})
	RootKeyPlace = declare(Note, "root-key-place", Kind{AllZones: true,
		Text:   "the root CA key is $Where",
		Manual: "secure/ca.md#where-the-root-key-is"})
	RootRotating = declare(Note, "root-rotating", Kind{AllZones: true,
		Text:     "the root CA is being replaced, and $N of $All nodes have yet to follow",
		Remedies: []Remedy{inLine(seeCA)},
		Manual:   "secure/ca.md#rotate-the-root"})
	// This is only a note, because many clusters have no program that reads the CRL.
	RootCRL = declare(Note, "root-crl", Kind{AllZones: true, Hidden: true,
		Text:     "$Text",
		Means:    "The root's revocation list is missing, outdated or about to expire.",
		Remedies: []Remedy{see("See how to sign a new list", "wardenctl swarm ca crl --help")},
		Manual:   "secure/ca.md#revocation-lists"})
	SecretExpiring = declare(Problem, "secret-expiring", Kind{Expiry: true, Alert: "WardenSecretExpires",
		Text:     "secret $Secret: its certificate $Expires",
		Means:    "The certificate in a secret expires soon, or has expired.",
		Remedies: []Remedy{do(policy.Deploy, "Store a new certificate", "wardenctl secret rotate $Secret $File")},
		Manual:   "reference/secrets.md#expiries"})
	PinnedExpiring = declare(Problem, "secret-pinned-expiring", Kind{Expiry: true, Alert: "WardenSecretExpires",
		Text:  "secret $Secret@$N, pinned by $Services: its certificate $Expires",
		Takes: []string{Service},
		Remedies: []Remedy{inLine(do(policy.Deploy, "Follow the current version, and repeat the options of the file if it has any",
			"wardenctl service update --secret-rm $Secret@$N --secret-add $Secret $Service"))},
		Manual: "run/secrets.md#old-versions"})
	OldVersionExpiring = declare(Problem, "secret-old-expiring", Kind{Expiry: true, Alert: "WardenSecretExpires",
		Text:     "secret $Secret@$N, which tasks of $Services still have: its certificate $Expires",
		Takes:    []string{Service},
		Remedies: []Remedy{inLine(SeeTasks)},
		Manual:   "run/services.md#a-paused-rotation"})
	SVIDsExpired = declare(Problem, "svids-expired", Kind{Expiry: true, Alert: "WardenSVIDExpires",
		Text:     "identities of tasks: SVIDs have expired on $Hosts; check the connection and the log of each node",
		Remedies: []Remedy{seeIdentities},
		Manual:   "run/identities.md#lifetimes"})
	SVIDsOverdue = declare(Problem, "svids-overdue", Kind{Expiry: true, Alert: "WardenSVIDExpires",
		Text:     "identities of tasks: the renewal of SVIDs is overdue on $Hosts; check the connection and the log of each node",
		Remedies: []Remedy{seeIdentities},
		Manual:   "run/identities.md#lifetimes"})
	WorkloadCARotating = declare(Note, "workload-ca-rotating", Kind{
		Text:     "the workload CA is being replaced, and outsiders need the new bundle",
		Remedies: []Remedy{inLine(seeIdentities)}})
	// These two are only notes, because the cluster cannot tell whether a host is still in use.
	OutsideExpiring = declare(Note, "outside-host-expiring", Kind{AllZones: true,
		Text:     "the certificates of these outside hosts end within $Duration: $Names; renew them with `wardenctl identity issue`",
		Remedies: []Remedy{seeIdentities}})
	OutsideOldCA = declare(Note, "outside-host-old-ca", Kind{AllZones: true,
		Text: "the certificates of these outside hosts are from an old workload CA: $Names; " +
			"renew them with `wardenctl identity issue`",
		Remedies: []Remedy{seeIdentities}})
	StaticKeyExpiring = declare(Warning, "static-key-expiring", Kind{AllZones: true,
		Text: "operator $Operator: its static key is valid only until $End",
		Remedies: []Remedy{inLine(asAdmin("Invite the operator again, and run the printed login command where the key is used",
			"wardenctl operator invite $Operator --static"))}})
	StaleFolders = declare(Note, "docker-folder-stale", Kind{AllZones: true,
		Text: "these Docker folders were exported before the API CA was replaced: $Keys",
		Remedies: []Remedy{
			inLine(see("Export each folder again", "wardenctl context export --docker $Context $Folder")),
			inLine(asAdmin("Or remove its key, which locks out whoever uses it", removeKey.Command))}})
	KeysUnchecked = declare(Problem, "operator-keys-unchecked", Kind{AllZones: true, Alert: "WardenNoLeader",
		Text:   "the leader did not answer about the keys of operators: $Why",
		Manual: "start/troubleshooting.md#no-manager-answers"})
)
