package main

import (
	"testing"

	"warden"
	"warden/api"
)

// An older manager would accept the order, and take the bound folder for a local volume.
func TestSignedSettingWaitsForTheUpgrade(t *testing.T) {
	const create = "service create --detach --zone pci --name www " +
		"--mount source=www,target=/www,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/srv host sleep 5"
	k := newDesk(t)
	k.signs("zone update --bind-mount-add /srv pci", "")
	k.falsify(func(o *api.Object) {
		if c := o.GetCluster(); c != nil {
			c.ApplyVersion = warden.NetworkSharesVersion - 1
		}
	})
	k.refuses(create, "--mount with volume-opt becomes available when all managers are upgraded")
	k.lie.Store(nil)
	k.signs(create, "")
}

// An older manager would give the grant for good.
func TestGrantsThatEndWaitForTheUpgrade(t *testing.T) {
	k := newDesk(t)
	k.falsify(func(o *api.Object) {
		if c := o.GetCluster(); c != nil {
			c.ApplyVersion = warden.GrantsVersion - 1
		}
	})
	k.refuses("operator update alice --grant-add admin --for 1h", "--for becomes available")
	k.refuses("operator invite alice --role admin --for 1h", "--for becomes available")
	k.refuses("operator create alice --role admin --for 1h", "--for becomes available")
	k.refuses("operator update alice --grant-add observer:pci", "the role observer becomes available")
}
