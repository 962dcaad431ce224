package plane

import (
	"testing"

	"warden/api"
	"warden/test/guardtest"
)

func TestTheNetworkProcessGetsTheSignedIPv6Switch(t *testing.T) {
	zone := guardtest.New(t, "pci")
	for _, want := range []bool{true, false} {
		zone.Rules(func(r *api.CharterRules) { r.TaskPolicy = &api.TaskPolicy{Ipv6Allowed: want} })
		if got := planeCharter(zone.Charter, nil).Ipv6Allowed; got != want {
			t.Errorf("planeCharter(ipv6_allowed %t) has ipv6_allowed %t", want, got)
		}
	}
}
