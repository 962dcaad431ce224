package executor_test

import (
	"slices"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// Secrets keep their shared mount, and so change together, wherever the node accepts that mount.
func TestSecretsAreMountedApartOnlyAfterARejection(t *testing.T) {
	rejected := warden.Errorf(warden.CodeInvalid, "", "rejected")
	for _, c := range []struct {
		target string
		first  error
		want   []int // the secrets with a mount of their own, for each attempt
	}{
		{"/var/run", nil, []int{0}},
		{"/var/run", rejected, []int{0, 1}},
		{"/var/run", warden.Errorf(warden.CodeTimeout, "", "slow"), []int{0}},
		{"/data", rejected, []int{0}},
	} {
		spec := executor.Spec{Secrets: []executor.SecretFile{{Target: "key"}}}
		spec.Image, spec.Mounts = "app", []taskspec.Mount{{Type: taskspec.MountVolume, Target: c.target}}
		var got []int
		_, _ = executor.PlacingSecrets(spec, func(s executor.Spec) (executor.Task, error) {
			_, apart := executor.SplitSecrets(s.Secrets)
			got = append(got, len(apart))
			return nil, c.first
		})
		if !slices.Equal(got, c.want) {
			t.Errorf("PlacingSecrets(a mount at %s, %v) mounts %v secrets apart, want %v", c.target, c.first, got, c.want)
		}
	}
}
