package main

import "warden/internal/helptext"

// groupsOfHelp sorts the long lists of commands and flags by purpose. TestHelp fails for a command
// or a flag that is missing here.
var groupsOfHelp = helptext.Layout{
	Commands: map[string]string{
		"wardenctl": `
			See what happens: status dashboard events audit
			Run applications: stack service task secret config network volume image registry
			Operate the cluster: swarm node zone backup identity seal
			Manage access: login whoami context operator oidc
			Tools: docker completion version`,
		"wardenctl node": `
			Look at nodes: ls inspect ps stats
			Change nodes: update promote demote approve rm confirm-off report`,
		"wardenctl service": `
			Deploy: create update scale rollback rm
			Look at services: ls ps logs inspect stats
			Solve problems: explain exec rebalance accept-empty`,
		"wardenctl swarm": `
			Build the cluster: init join-token token join guard leave
			State and settings: status update export apply
			Keys and certificates: unlock unlock-key rotate-dek ca
			Recover: reconnect reconnect-command resume release-brake reset-time`,
		"wardenctl volume": `
			Manage volumes: ls inspect create confirm rm
			Save and move data: backup restore revert move`,
		"wardenctl zone": `
			All zones: ls inspect create update rm
			Guarded zones: guard charter sign pull push verify tidy rotate-key`,
	},
	Flags: map[string]string{
		"wardenctl audit ls": `
			Filters: since until tail operator action denied object kind zone
			Output: format quiet no-trunc local`,
		"wardenctl operator update": `
			Grants: role zone grant for
			Ways to log in: oidc subject key-rm`,
		"wardenctl secret create":  secretHelp,
		"wardenctl secret rotate":  secretHelp,
		"wardenctl service create": serviceHelp,
		"wardenctl service update": serviceHelp,
		"wardenctl stack deploy": `
			Files: compose-file env-file profile
			Deployment: context zone prune resolve-image with-registry-auth
			Checking and waiting: dry-run detach quiet yes
			Guarded zones: propose unguarded`,
		"wardenctl swarm ca": `
			Output: status cross-signed format
			Rotation: rotate rotate-issuing deadline on-deadline detach quiet
			Root key: ca-cert ca-key root-out root-in root-kms store-root-key passphrase-file`,
		"wardenctl swarm init":   clusterHelp,
		"wardenctl swarm update": clusterHelp,
		"wardenctl zone create":  zoneHelp,
		"wardenctl zone guard":   guardHelp,
		"wardenctl zone update":  zoneHelp,
	},
}

const secretHelp = `
	Basics: zone label template-driver
	Generated values: generate length alphabet rotate-every
	Values from a job: job new-seed compromised
	Guarded zones: propose unguarded yes`

const serviceHelp = `
	Basics: name image zone replicas mode label container-label force rollback
	Checking and waiting: dry-run detach quiet yes
	Program: args entrypoint env env-file workdir init tty stop-signal stop-grace-period
	Secrets and configs: secret config reload-cmd
	Storage: mount read-only exclusive exclusive-lease shared-writes
	Network: publish network endpoint-mode
	Host names and DNS: hostname host dns dns-search dns-option
	Resources: limit-cpu limit-memory limit-pids reserve-cpu reserve-memory generic-resource ulimit
	Placement: constraint placement-pref placement-strategy affinity anti-affinity replicas-max-per-node
	Health checks: health-cmd health-interval health-timeout health-retries health-start-period health-start-interval no-healthcheck
	Restarts: restart-condition restart-delay restart-max-attempts restart-window
	Updates: update-order update-parallelism update-delay update-monitor update-max-failure-ratio update-failure-action
	Rollbacks: rollback-order rollback-parallelism rollback-delay rollback-monitor rollback-max-failure-ratio rollback-failure-action
	Jobs: schedule time-zone every job-timeout max-concurrent makes seed makes-timeout
	Privileges: user group confinement cap-add cap-drop no-new-privileges sysctl
	Identity: identity identity-dns identity-files audience
	Logs: log-driver log-opt
	Registry: with-registry-auth no-resolve-image
	Guarded zones: propose order`

const clusterHelp = `
	Production: production keep
	This node: advertise-addr listen-addr availability
	Locking managers: autolock auto-unlock
	Splitting keys: shares threshold share-to share-dir unlock-shares
	Root key: root-out root-kms passphrase-file
	Nodes: cert-expiry dispatcher-heartbeat
	Network: default-addr-pool default-addr-pool-mask-length addr-pool data-path-port
	Tasks: placement-strategy default-quota
	Identity: trust-domain identity-ttl identity-issuer
	Audit log: audit-retention`

const zoneHelp = `
	Production: hardened deploy-on-managers
	What may run: image confinement cap-add cap-drop setuid
	Network: host-network host-port egress ipv6
	Storage: bind-mount host-sys mount-propagation share-server lost-volume
	Secrets and access: secret-env exec docker-api offline-limit
	Identity: identity-dns audience
	Logs: log-forward log-destination
	Sharing the cluster: quota name-prefix port-range
	Protected services: protect unprotect
	Guarded zones: owner owner-threshold deployer deployer-threshold address-pool key propose yes`

const guardHelp = `
	Production: hardened
	Zone key: key-out replace key
	Signers: owner owner-threshold deployer deployer-threshold yes
	What may run: image confinement cap-add cap-drop setuid
	Network: host-network host-port egress ipv6 address-pool
	Storage: bind-mount host-sys mount-propagation share-server lost-volume
	Secrets and identity: secret-env offline-limit identity-dns
	Logs: log-forward log-destination`
