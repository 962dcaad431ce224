package main

import (
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/daemon"
)

// Only a recovery that removes a manager revokes tokens and replaces the API CA.
func TestADryRunOfARecoverySaysWhatWouldStop(t *testing.T) {
	for _, gone := range [][]*api.Node{nil, {{Hostname: "m2"}}} {
		var recovered daemon.Recovered
		recovered.Gone = gone
		var out strings.Builder
		err := writeRecovered(&out, recovered, true, time.Now())
		for _, text := range []string{"join tokens would be revoked", "would need a new export"} {
			if err != nil || strings.Contains(out.String(), text) != (len(gone) > 0) {
				t.Errorf("with %d lost managers, the dry run prints %q, %v; want %q only for a lost manager", len(gone), &out, err, text)
			}
		}
	}
}
