package bed_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// A manager serves reads within seconds after a network cut has healed. TCP alone would wait about
// as long as the cut has lasted before it retries the old connections.
func TestReadAfterCut(t *testing.T) {
	t.Parallel()
	// TCP retransmits about 26 s and 52 s after the cut begins. A read that relied on TCP alone
	// would return 22 s after the cut has healed.
	const cut, healed = 30 * time.Second, 16 * time.Second
	b := bed.New(t)
	m, _ := b.Cluster(3, 0)
	lead := awaitLeader(t, m[0], m)
	far := m[0]
	if far == lead {
		far = m[1]
	}
	far.Ctl("node", "ls") // over a connection to the leader, which stays open
	b.Isolate(far)
	start := time.Now()
	testcluster.Await(t, 2*cut, func() error {
		if d := time.Since(start); d < cut {
			return fmt.Errorf("cut off for %s of %s", d, cut)
		}
		return nil
	})
	b.Heal()
	start = time.Now()
	testcluster.Await(t, limit, func() error {
		_, stderr, code := far.Try("node", "ls", "--timeout", "1s")
		if code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	if took := time.Since(start); took > healed {
		t.Errorf("%s after a cut of %s the first read through %s came back, want at most %s", took, cut, far.Name, healed)
	} else {
		t.Logf("read %s after the cut", took)
	}
}

// If the leader's daemon hangs with an open call while its host still answers, the next leader
// answers the call.
func TestReadWhileLeaderHangs(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	m, _ := b.Cluster(3, 0)
	lead := awaitLeader(t, m[0], m)
	other := m[0]
	if other == lead {
		other = m[1]
	}
	lead.Pause()
	if _, stderr, code := other.Try("node", "ls", "--timeout", "30s"); code != 0 {
		t.Errorf("%s: node ls while the leader hangs = exit %d\n%s", other.Name, code, stderr)
	}
	lead.Resume()
}
