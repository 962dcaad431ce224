package finding

const (
	sealManual        = "secure/keys.md#seal-a-node-to-its-tpm"
	sealFailureManual = "secure/keys.md#when-the-tpm-fails"
)

// These kinds are about keys that are sealed to a TPM. They repeat what nodes say about themselves.
var (
	SealFailing = declare(Problem, "seal-failing", Kind{
		Text: "$Host ($Node): $Effect: $Why",
		Means: "A sealed worker cannot use its TPM, so it may stay locked after its next restart. " +
			"Or a worker with `--seal tpm` could not seal its key, which is still in clear. Or a manager cannot finish its demotion.",
		Manual: sealFailureManual})
	KeyWasClear = declare(Warning, "seal-key-was-clear", Kind{
		Text: "the keys of these nodes were stored in clear before they were sealed, and have not been replaced yet: $Hosts",
		Means: "An earlier copy of a sealed worker's disk has a key that still works. " +
			"A manager replaces the key when the worker connects.",
		Remedies: []Remedy{seeNodes},
		Manual:   sealManual})
	ZoneKeyWasClear = declare(Warning, "seal-zone-key-was-clear", Kind{
		Text: "the key of zone $Zone was stored in clear on $Hosts, so earlier copies of their disks have it",
		Remedies: []Remedy{inLine(see("After all nodes of the zone are sealed, see how an owner replaces the key",
			"wardenctl zone rotate-key --help"))},
		Manual: sealManual})
	ClearKeyFile = declare(Warning, "seal-clear-key-file", Kind{
		Text:   "$Host ($Node): the file $File still has zone keys in clear",
		Advice: "Check that an owner of the zone has a copy, and then delete the file",
		Manual: sealManual})
	WorkerLocked = declare(Problem, "daemon-worker-locked", Kind{
		Text:   "this worker is locked",
		Means:  "A sealed worker could not use its TPM when its daemon started. The daemon keeps trying. No unlock key opens a worker.",
		Manual: sealFailureManual})

	SetupSealed = declare(Note, "setup-sealed", Kind{AllZones: true, Step: 10, Check: "sealed",
		Text:   "by their own word, these nodes have sealed their keys to a TPM: $Hosts",
		Manual: sealManual})
	SetupUnsealed = declare(Note, "setup-unsealed", Kind{AllZones: true, Step: 10, Check: "unsealed",
		Text: "by their own word, these workers are not sealed, so a copy of their disks has their keys: $Hosts. " +
			"On a host with a TPM, run `warden setup --seal tpm worker`",
		Manual: sealManual})
)
