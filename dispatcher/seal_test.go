package dispatcher_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

// sealedNode returns a node that reports the seal from the time since on.
func sealedNode(seal *api.KeySeal, since time.Time) *node {
	return &node{
		describe: func(context.Context) (*api.DescribeReply, error) {
			d := &api.NodeDescription{Hostname: "n", ApplyVersion: warden.ApplyVersion}
			if !time.Now().Before(since) {
				d.Seal = seal
			}
			return &api.DescribeReply{TimeNs: time.Now().UnixNano(), Description: d}, nil
		},
		renew: func(*api.RenewRequest) ([]byte, error) { return []byte("csr"), nil },
	}
}

func TestAKeyThatWasClearIsRenewed(t *testing.T) {
	tooLong := strings.Repeat("x", warden.LabelValueMax+1)
	for name, c := range map[string]struct {
		seal      *api.KeySeal
		after     time.Duration
		isRenewed bool
	}{
		"at the start":             {&api.KeySeal{KeyWasClear: true, Failure: tooLong[1:]}, 0, true},
		"in a later heartbeat":     {&api.KeySeal{KeyWasClear: true}, 10 * time.Second, true},
		"a key that was not clear": {&api.KeySeal{Sealed: true}, 0, false},
		"a long failure":           {&api.KeySeal{KeyWasClear: true, Failure: tooLong}, 0, false},
		"a long key ID":            {&api.KeySeal{KeyWasClear: true, ClearZoneKey: tooLong}, 0, false},
		"a path with two lines":    {&api.KeySeal{KeyWasClear: true, ClearKeyFile: "a\nb"}, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newManager(t)
			// The wait for a later heartbeat is shorter than a period.
			ctx, cancel := context.WithTimeout(t.Context(), c.after+warden.HeartbeatPeriod-time.Second/2)
			defer cancel()
			m.serve(ctx, sealedNode(c.seal, time.Now().Add(c.after)))
			var f api.ManagerFacts
			m.Facts(&f)
			isRenewed := len(f.Renewals) == 1 && f.Renewals[0].Reason == "sealed" && len(m.issued) == 1
			if isRenewed != c.isRenewed {
				t.Errorf("%s: renewals = %v, want one with the reason sealed: %t", name, f.Renewals, c.isRenewed)
			}
		})
	}
}

// The fifth session stays open, and gets its renewal when the allowance has refilled.
func TestRenewalsOfClearKeysAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, start := newManager(t), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour+time.Minute)
		defer cancel()
		for range 5 {
			m.serve(ctx, sealedNode(&api.KeySeal{KeyWasClear: true}, start))
		}
		var minutes []int
		for _, at := range m.issued {
			minutes = append(minutes, int(at.Sub(start).Minutes()))
		}
		if want := []int{0, 0, 0, 0, 60}; !slices.Equal(minutes, want) {
			t.Errorf("leaves were issued in the minutes %v, want %v", minutes, want)
		}
		if n := m.log.count("delayed renewal"); n != 1 {
			t.Errorf("the log has %d lines about the delay, want 1", n)
		}
	})
}
