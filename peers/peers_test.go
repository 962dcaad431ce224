package peers

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/store"
	"warden/store/storetest"
)

// Propose tries again after CodeTimeout, which a deposed leader returns. If no attempt succeeds,
// the caller must still learn that the outcome is unknown.
func TestProposeAfterUnknownOutcome(t *testing.T) {
	for then, want := range map[warden.Code]warden.Code{"": "", warden.CodeNoLeader: warden.CodeTimeout, warden.CodeClock: warden.CodeTimeout} {
		synctest.Test(t, func(t *testing.T) {
			var attempts atomic.Int64
			s := storetest.Configured(t, store.Config{ClusterID: warden.NewID(), NodeID: warden.NewID(), CommandTime: func(context.Context) (_ time.Time, err error) {
				if attempts.Add(1) == 1 {
					err = warden.Errorf(warden.CodeTimeout, "", "leadership lost")
				} else if then != "" {
					err = warden.Errorf(then, "", "nothing was proposed")
				}
				return time.Now(), err
			}})
			p := New(Self{}, s, new(Origins))
			defer p.Close()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, err := p.Propose(ctx, storetest.Command(store.Put(storetest.Zone("a"), 0))); warden.CodeOf(err) != want {
				t.Errorf("Propose with a timeout and then %q = %v, want %q", then, err, want)
			}
		})
	}
}
