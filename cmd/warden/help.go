package main

import "warden/internal/helptext"

// groupsOfHelp sorts the long lists of commands and flags by purpose. TestHelp fails for a command
// or a flag that is missing here.
var groupsOfHelp = helptext.Layout{
	Commands: map[string]string{
		"warden": `
			Run a node: setup run dev tpm-key
			Maintain this host: convert stop-tasks disconnect release-port forget-engine
			Recover a cluster: recover restore backup
			Tools: completion version`,
	},
	Flags: map[string]string{
		"warden restore": `
			Backup: identity root cluster dry-run
			Changes since the backup: audit audit-key
			This node: state-dir advertise listen as
			Splitting keys: shares threshold share-to share-dir`,
		"warden run": `
			This node: state-dir socket hostname engine-label seal tpm2-device
			Managers: listen advertise unlock-program crl
			Joining: discovery join-token-file guard guard-key
			Tasks: executor registry-mirror generic-resource
			Backups: backup-dir backup-every backup-keep
			Docker's API: docker-socket docker-listen tls-ca tls-cert tls-key
			Logs and metrics: log-level log-format log-tls-dir metrics`,
	},
}
