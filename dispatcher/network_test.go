package dispatcher_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// TestNetworkIsFed: a node gets its settings, and then each change; a manager that is behind sends
// nothing until it has caught up.
func TestNetworkIsFed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		m.held = true
		time.AfterFunc(time.Minute, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.held = false
		})
		ctx, end := context.WithCancel(t.Context())
		defer end()
		start := time.Now()
		n := &node{network: func(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
			s.Send(&api.NetworkAck{})
			set, err := s.Recv()
			if err != nil {
				return err
			}
			if took := time.Since(start); took < time.Minute || set.GetSettings().GetZone() != "default" || set.GetIndex() == 0 {
				t.Errorf("after %s the node got %v; want its settings, after a minute", took, set)
			}
			s.Send(&api.NetworkAck{Index: set.Index})
			first, changed := set.Index, time.Now()
			if _, err := m.store.Propose(t.Context(), storetest.Command(store.Put(storetest.Zone("other"), 0))); err != nil {
				t.Error(err)
			}
			if set, err = s.Recv(); err != nil {
				return err
			}
			if took := time.Since(changed); took > 50*time.Millisecond || set.Index <= first {
				t.Errorf("%s after the change the node got %v; want to be told at once", took, set)
			}
			end()
			return nil
		}}
		if _, err := m.serve(ctx, n); ctx.Err() == nil {
			t.Errorf("Serve = %v before the node had got both sets", err)
		}
	})
}

// A failure of the network stream does not end the session. The manager reopens the stream with a
// growing delay, unless the node does not support networks.
func TestNetworkTroubleIsItsOwn(t *testing.T) {
	for _, c := range []struct {
		name        string
		network     func(grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error
		least, most int64 // streams in a minute
	}{
		{"knows none", func(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
			return api.UnimplementedSessionServer{}.Network(s)
		}, 1, 1},
		{"ends at once", func(grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error { return nil }, 5, 9},
		{"has too much", func(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
			s.Send(&api.NetworkAck{Have: map[string]uint64{strings.Repeat("x", 1<<20): 1}})
			<-s.Context().Done()
			return nil
		}, 5, 9},
		{"acknowledges what it has not got", func(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
			s.Send(&api.NetworkAck{})
			s.Send(&api.NetworkAck{Index: 99})
			<-s.Context().Done()
			return nil
		}, 5, 9},
		{"acknowledges nothing", func(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
			s.Send(&api.NetworkAck{})
			<-s.Context().Done()
			return nil
		}, 2, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newManager(t)
				var streams atomic.Int64
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				took, err := m.serve(ctx, &node{network: func(s grpc.BidiStreamingServer[api.NetworkSet, api.NetworkAck]) error {
					streams.Add(1)
					return c.network(s)
				}})
				if took < time.Minute {
					t.Errorf("the session ended after %s: %v", took, err)
				}
				if got := streams.Load(); got < c.least || got > c.most {
					t.Errorf("the manager opened %d streams in a minute, want %d to %d", got, c.least, c.most)
				}
			})
		})
	}
}
