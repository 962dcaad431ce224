package docker_test

import (
	"strings"
	"testing"

	"warden/executor/conformance"
	"warden/taskspec"
)

// TestIdentityInOddImages checks images that have no /run, or something else at /run/identity.
func TestIdentityInOddImages(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	e, h := l.executor(t, tasksDir(t)), l.conforms(t)
	h.Image = l.image(t, "RUN rm -rf /run")
	conformance.IdentityMoved(t, e, h)
	for _, add := range []string{`perl -e 'symlink "/tmp", shift'`, "touch"} {
		h.Image = l.image(t, "RUN mkdir -p /run && "+add+" /run/identity")
		conformance.IdentityBlocked(t, e, h)
	}
}

func TestReloadInOwnShell(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	h := l.conforms(t)
	h.Image = l.image(t, `SHELL ["`+strings.Join(conformance.OwnShell, `","`)+`"]`)
	conformance.ReloadInOwnShell(t, l.executor(t, tasksDir(t)), h, func() {})
}

// BenchmarkStartIdentity measures what an identity adds to a start; see
// conformance.MeasureIdentity.
func BenchmarkStartIdentity(b *testing.B) {
	l := engineLab(b)
	conformance.MeasureIdentity(b, l.realGate(b), taskspec.Program{Image: l.base, Network: taskspec.NetworkNone, Command: []string{"sleep", "60"}})
}
