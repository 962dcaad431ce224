package join_test

import (
	"net/netip"
	"testing"
	"time"

	"warden/join"
)

func TestDeprecated(t *testing.T) {
	from := netip.MustParseAddr("10.0.0.5")
	for given, want := range map[string]string{":2377": "10.0.0.5:2377", "db:7": "db:7", "db": "", "0.0.0.0:2377": ""} {
		if got, err := join.Advertised(given, from); got != want || (err != nil) != (want == "") {
			t.Errorf("Advertised(%q) = %q, %v, want %q", given, got, err, want)
		}
	}
	if join.SkewMax != 5*time.Minute {
		t.Errorf("SkewMax = %v, want 5m", join.SkewMax)
	}
}
