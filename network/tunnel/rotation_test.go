package tunnel

import (
	"errors"
	"testing"

	"warden/network"
	"warden/test/testcluster"
)

// TestAKeyWaitsForItsDevice checks that a new key is not announced until its device is prepared,
// even after a restart of the process.
func TestAKeyWaitsForItsDevice(t *testing.T) {
	hosts := connected(t, 2)
	a := hosts[0]
	refused := errors.New("the device got no address")
	a.cfg.Prepare = func(string) error { return refused }
	a.state.Settings.Epoch = 1
	a.in(func() error {
		if _, err := a.Apply(&a.state, network.Delta{Settings: true}); !errors.Is(err, refused) {
			t.Errorf("Apply() = %v, want %v", err, refused)
		}
		return nil
	})
	if keys := a.Keys(); len(keys) != 1 || keys[0].GetEpoch() != 0 {
		t.Errorf("Keys() with a device that is not ready = %v, want the old key alone", keys)
	}
	a.Close()
	a.begin()
	if keys := a.Keys(); len(keys) != 1 || keys[0].GetEpoch() != 0 {
		t.Errorf("Keys() of the next process = %v, want the old key alone", keys)
	}
	a.mend()
	if keys := a.Keys(); len(keys) != 2 {
		t.Errorf("Keys() with a device that is ready = %v, want both keys", keys)
	}
}

// TestOldKeysLeaveTogether checks that a peer that drops its old key does not restart the wait of
// the other nodes. Otherwise the nodes of a cluster would drop their old keys one after the other,
// quietTime apart.
func TestOldKeysLeaveTogether(t *testing.T) {
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	tell(hosts, 1) // both nodes create a key
	tell(hosts, 1) // both nodes learn the new keys
	testcluster.Until(t, "both nodes use their new devices", func() bool {
		a.mend()
		b.mend()
		return a.Way(b.id()) == devices[1] && b.Way(a.id()) == devices[1]
	})
	wait := func(h *host) {
		h.devices[0].quiet = h.devices[0].quiet.Add(-quietTime)
		h.devices[1].made = h.devices[1].made.Add(-quietTime)
	}
	testcluster.Until(t, "the first node drops its old key", func() bool {
		wait(b)
		b.mend()
		return len(b.Keys()) == 1
	})
	a.mend()
	wait(a)
	tell(hosts, 1)
	if a.mend(); len(a.Keys()) != 1 {
		t.Errorf("Keys() after the peer has dropped its old key = %v, want the new key alone", a.Keys())
	}
}
