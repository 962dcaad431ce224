package dispatcher_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden/api"
)

// rivals is a manager whose node has several sessions at once.
type rivals struct {
	*manager
	sessions sync.WaitGroup
}

func newRivals(t *testing.T) *rivals {
	r := &rivals{manager: newManager(t)}
	t.Cleanup(r.sessions.Wait)
	return r
}

// connect opens a session from ip. Its node gives so many answers, and then hangs as a dead
// connection does.
func (r *rivals) connect(ip string, answers int32) {
	var given atomic.Int32
	r.peer.IP = ip
	r.sessions.Go(func() {
		r.serve(r.t.Context(), &node{
			renew: func(*api.RenewRequest) ([]byte, error) { return []byte("csr"), nil },
			describe: func(ctx context.Context) (*api.DescribeReply, error) {
				if given.Add(1) > answers {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return &api.DescribeReply{TimeNs: time.Now().UnixNano()}, nil
			},
		})
	})
	synctest.Wait()
}

func TestClonesAtOneManager(t *testing.T) {
	const alive, dead = 1000, 1
	for name, c := range map[string]struct {
		older, newer int32
		otherKey     bool
		want         []string
	}{
		"two daemons":                   {older: alive, newer: alive, want: []string{"192.0.2.1", "192.0.2.2"}},
		"a node that has moved":         {older: dead, newer: alive},
		"a dead session that came late": {older: alive, newer: dead},
		"a node with its next key":      {older: alive, newer: alive, otherKey: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRivals(t)
				r.connect("192.0.2.1", c.older)
				if c.otherKey {
					r.peer.KeyHash[0]++
				}
				r.connect("192.0.2.2", c.newer)
				time.Sleep(2 * time.Second)
				r.mu.Lock()
				defer r.mu.Unlock()
				if !slices.Equal(r.cloned, c.want) {
					t.Errorf("clones = %q, want %q", r.cloned, c.want)
				}
			})
		})
	}
}

// A session that the leader closes counts as outlived only if its node answers and is not renewing.
func TestOutlived(t *testing.T) {
	for name, c := range map[string]struct {
		answers        int32
		renewing, want bool
	}{"alive": {answers: 1000, want: true}, "dead": {answers: 1}, "renewing": {answers: 1000, renewing: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRivals(t)
				if c.renewing {
					r.peer.NotAfter = time.Now().Add(-time.Second)
				}
				r.connect("192.0.2.1", c.answers)
				id := r.Claims()[0].SessionId
				r.Close(id, "lost")
				r.sessions.Wait()
				if got := r.Outlived(); slices.Equal(got, []string{id}) != c.want || len(r.Outlived()) != 0 {
					t.Errorf("Outlived() = %q, want the session once: %t", got, c.want)
				}
			})
		})
	}
}
