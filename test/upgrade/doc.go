// Package upgrade proves that a cluster of each release becomes one of this version node by node:
// nothing that the cluster stores is lost, no running task is replaced, and no call to a service
// fails. A cluster of the last release accepts changes all the while. An earlier one pauses them
// until its managers are upgraded. The package has no code but its tests.
//
// The programs of a release are built from the project's history, by
// `make bin/released/COMMIT/warden`. The tiers open the stored files of every release, and upgrade
// clusters of the last one. `make upgrades` also upgrades clusters of the earlier ones.
package upgrade
