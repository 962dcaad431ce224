package settings

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"

	"warden/api"
)

// A guarded zone signs the destination as it is spelled.
func TestLogDestinationsGetTheirCanonicalSpelling(t *testing.T) {
	for text, want := range map[string]string{
		"TCP+LF://logs": "tcp+lf://logs:514", "tcp+octets://logs:1": "tcp://logs:1", "udp://logs": "udp://logs",
	} {
		flags, policy := pflag.NewFlagSet("", pflag.ContinueOnError), &api.TaskPolicy{}
		Zone.Flags(flags, &api.Zone{TaskPolicy: policy})
		if err := flags.Set("log-destination", text); err != nil || !slices.Equal(policy.LogDestinations, []string{want}) {
			t.Errorf("--log-destination %s = %q, %v, want %s", text, policy.LogDestinations, err, want)
		}
	}
}
