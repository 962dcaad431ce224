package taskspec

// Default modes of the files that hold a task's secrets and configs.
const (
	SecretFileMode = 0o400
	ConfigFileMode = 0o444

	// OrdinarySecretFileMode applies to secrets under ordinary confinement. An ordinary image
	// starts as root and often changes to another user before it reads its secrets. The wider mode
	// is safe because only the task sees the files.
	OrdinarySecretFileMode = 0o444
)
