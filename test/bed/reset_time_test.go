package bed_test

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestResetTimeAndClone: three managers and a worker run a year ahead, get certificates and an
// issuing CA of that time, and start again with the right time. One command at a follower brings
// the cluster back. All those restarts and renewals raise no alarm, but a copy of a worker does.
func TestResetTimeAndClone(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	m, w := b.Cluster(3, 3)
	jumped, steady, removed := w[0], w[1], w[2]
	says := func(h *bed.Host, want string, args ...string) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			if out, stderr, _ := h.Try(args...); !strings.Contains(out+stderr, want) {
				return fmt.Errorf("%q on %s does not say %q:\n%s%s", args, h.Name, want, out, stderr)
			}
			return nil
		})
	}
	restart := func(skew time.Duration) {
		hosts := append(slices.Clone(m), jumped)
		for _, h := range hosts {
			h.Kill()
		}
		for _, h := range hosts {
			h.Skew(skew)
			h.StartOnly()
		}
	}
	certified := func(at time.Time, hosts ...*bed.Host) {
		t.Helper()
		for _, h := range hosts {
			testcluster.Await(t, time.Minute, func() error {
				if leaf, err := leafOf(h); err != nil || leaf.NotBefore.Sub(at).Abs() > day {
					return fmt.Errorf("%s has no certificate from %s: %v", h.Name, at, err)
				}
				return nil
			})
		}
	}
	expired := m[0].Token("worker")
	removed.Kill()

	restart(365 * day)
	certified(time.Now().Add(365*day), m...)
	says(m[0], "The issuing CA has generation", "swarm", "ca", "--rotate-issuing")
	testcluster.Await(t, time.Minute, func() error { // once the node waits for it
		if _, stderr, code := m[0].Try("node", "approve", jumped.Name); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	certified(time.Now().Add(365*day), jumped)
	m[0].Ctl("node", "rm", "--force", removed.Name)
	m[0].Ctl("service", "create", "--name", "app", "--constraint", "node.hostname=="+steady.Name, "host", "sleep", "31536000")

	restart(0)
	for _, h := range m {
		says(h, "wardenctl swarm reset-time", "zone", "create", "frozen")
	}
	follower := m[(slices.Index(m, awaitLeader(t, m[0], m))+1)%len(m)]
	says(follower, "changes are refused", "status")
	follower.Ctl("swarm", "reset-time")
	certified(time.Now(), append(slices.Clone(m), jumped, steady)...)
	b.AwaitReady(m[0], 5)
	testcluster.AwaitRunning(t, m[0], "app", 1)
	removed.StartOnly()
	says(removed, "was removed from its cluster", "status")
	says(removed, "[revoked]", "swarm", "join", "--token", expired, m[0].Address())
	if out, _, _ := m[0].Try("status"); strings.Contains(out, "ALARM") {
		t.Fatalf("an alarm without a clone:\n%s", out)
	}

	removed.Stop()
	if out, err := exec.Command("cp", "-a", filepath.Join(steady.State(), "identity"), removed.State()).CombinedOutput(); err != nil {
		t.Fatalf("copying the identity: %v: %s", err, out)
	}
	removed.Start()
	says(m[0], fmt.Sprintf("two daemons, at %s and %s,", min(steady.IP, removed.IP), max(steady.IP, removed.IP)), "status")
}

// leafOf returns the certificate that the host has now.
func leafOf(h *bed.Host) (*x509.Certificate, error) {
	text, err := os.ReadFile(filepath.Join(h.State(), "identity/node.crt"))
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, fmt.Errorf("no PEM block: %w", err)
	}
	return x509.ParseCertificate(block.Bytes)
}
