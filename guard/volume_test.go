package guard_test

import (
	"testing"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// A line about a volume has the fields of exactly one operation, so it allows no other operation.
func TestAVolumeLineAllowsOneOperation(t *testing.T) {
	z := guardtest.New(t, "pci")
	sum, keys, replaced := guard.Sum(nil).Bytes(), []string{"key"}, &api.ReplacedRequest{Copies: []int64{1}}
	const valid, invalid = warden.Code(""), warden.CodeInvalid
	for name, c := range map[string]struct {
		line *api.VolumeLine
		want warden.Code
	}{
		"no operation":                {&api.VolumeLine{}, invalid},
		"a backup":                    {&api.VolumeLine{Recipients: keys}, valid},
		"a backup with a source":      {&api.VolumeLine{Recipients: keys, From: "w1"}, invalid},
		"a backup with a destination": {&api.VolumeLine{Recipients: keys, To: "w2"}, invalid},
		"a backup with an archive":    {&api.VolumeLine{Recipients: keys, Archive: sum}, invalid},
		"a backup with an expiry":     {&api.VolumeLine{Recipients: keys, ExpiresNs: 1}, invalid},

		"a restore":                       {&api.VolumeLine{To: "w2", Archive: sum, ExpiresNs: 1}, valid},
		"a restore without a destination": {&api.VolumeLine{Archive: sum, ExpiresNs: 1}, invalid},
		"a restore without an archive":    {&api.VolumeLine{To: "w2", ExpiresNs: 1}, invalid},
		"a restore with a short sum":      {&api.VolumeLine{To: "w2", Archive: sum[1:], ExpiresNs: 1}, invalid},
		"a restore without an expiry":     {&api.VolumeLine{To: "w2", Archive: sum}, invalid},
		"a restore with recipients":       {&api.VolumeLine{To: "w2", Archive: sum, ExpiresNs: 1, Recipients: keys}, invalid},

		"a move":                   {&api.VolumeLine{From: "w1", To: "w2", ExpiresNs: 1}, valid},
		"a move to its source":     {&api.VolumeLine{From: "w2", To: "w2", ExpiresNs: 1}, invalid},
		"a move without an expiry": {&api.VolumeLine{From: "w1", To: "w2"}, invalid},
		"a move with an archive":   {&api.VolumeLine{From: "w1", To: "w2", Archive: sum, ExpiresNs: 1}, invalid},

		"a revert":                   {&api.VolumeLine{To: "w2", ExpiresNs: 1, Replaced: replaced}, valid},
		"a revert without an expiry": {&api.VolumeLine{To: "w2", Replaced: replaced}, invalid},
		"a revert with a source":     {&api.VolumeLine{From: "w1", To: "w2", ExpiresNs: 1, Replaced: replaced}, invalid},
		"a revert with an archive":   {&api.VolumeLine{To: "w2", Archive: sum, ExpiresNs: 1, Replaced: replaced}, invalid},
		"a revert without a copy":    {&api.VolumeLine{To: "w2", ExpiresNs: 1, Replaced: &api.ReplacedRequest{}}, invalid},
		"a revert to two copies":     {&api.VolumeLine{To: "w2", ExpiresNs: 1, Replaced: &api.ReplacedRequest{Copies: []int64{1, 2}}}, invalid},
	} {
		c.line.Volume = "data"
		p := propose(t, z.Charter, func(d *guard.Draft) { d.AddVolume(c.line) }, z.Signer)
		wantCode(t, "Append("+name+")", z.Charter.Clone().Append(p.Entry), c.want)
	}
}
