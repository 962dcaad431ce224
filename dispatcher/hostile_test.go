package dispatcher_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// wantEnd checks how and when a session ended.
func wantEnd(t *testing.T, err error, took time.Duration, code warden.Code, after time.Duration) {
	t.Helper()
	if warden.CodeOf(err) != code || took != after {
		t.Errorf("Serve = %v [%s] after %v, want [%s] after %v", err, warden.CodeOf(err), took, code, after)
	}
}

// A session ends at once if the node does not speak HTTP/2, and after HeartbeatMissed if the node
// is silent.
func TestGarbage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		near, far := net.Pipe()
		var wg sync.WaitGroup
		wg.Go(func() {
			b := make([]byte, 1024)
			near.Read(b)
			near.Write([]byte(strings.Repeat("220 smtp ready\r\n", 20)))
			for err := error(nil); err == nil; {
				_, err = near.Read(b)
			}
		})
		start := time.Now()
		err := m.Serve(t.Context(), far, m.peer)
		wantEnd(t, err, time.Since(start), warden.CodeUnavailable, 0)
		wg.Wait()
	})
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		near, far := net.Pipe()
		defer near.Close()
		start := time.Now()
		err := m.Serve(t.Context(), far, m.peer)
		wantEnd(t, err, time.Since(start), warden.CodeTimeout, warden.HeartbeatMissed)
	})
}

// A missing, wrong or unrequested acknowledgement ends the session.
func TestAcknowledgements(t *testing.T) {
	stay := func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
		<-s.Context().Done()
		return nil
	}
	for _, c := range []struct {
		name   string
		assign func(grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error
		code   warden.Code
		after  time.Duration
	}{
		{"none", stay, warden.CodeTimeout, 30 * time.Second},
		{"wrong", func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
			s.Send(&api.AssignmentAck{Sequence: 7})
			return stay(s)
		}, warden.CodeInvalid, 0},
		{"unasked", func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
			s.Send(&api.AssignmentAck{Sequence: 1})
			s.Send(&api.AssignmentAck{Sequence: 1})
			return stay(s)
		}, warden.CodeInvalid, time.Second},
		{"too large", func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
			ack := &api.AssignmentAck{Sequence: 1}
			ack.ProtoReflect().SetUnknown(append([]byte{0x7a, 0x80, 0x40}, make([]byte, 8192)...))
			s.Send(ack)
			return stay(s)
		}, warden.CodeTooLarge, 0},
		{"refusal", func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
			return api.Error(warden.Errorf(warden.CodeWrongZone, "taking a set", "no"))
		}, warden.CodeWrongZone, 0},
		{"end", func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error { return nil }, warden.CodeUnavailable, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newManager(t, store.Wrap(task('a', strings.Repeat("n", warden.IDLength))))
				proposed := make(chan struct{})
				due := time.AfterFunc(time.Second, func() { // another set is due
					defer close(proposed)
					stopping := api.Clone(m.store.View().Task(strings.Repeat("a", warden.IDLength)))
					stopping.DesiredState = api.TaskState_TASK_SHUTDOWN
					storetest.Propose(t, m.store, store.Put(stopping, stopping.Meta.Version))
				})
				took, err := m.serve(t.Context(), &node{assign: c.assign})
				if !due.Stop() {
					<-proposed // the session may end before the command's result is known
				}
				wantEnd(t, err, took, c.code, c.after)
			})
		})
	}
}

// A manager drops a node's reports about foreign or unknown tasks, about states that only managers
// set, and about earlier states.
func TestReportsOfOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine, other := task('a', strings.Repeat("n", warden.IDLength)), task('b', strings.Repeat("o", warden.IDLength))
		m := newManager(t, store.Wrap(mine), store.Wrap(other))
		m.refuse = 3
		n := &node{watch: func(s *reporter) error {
			for _, r := range []struct {
				id    string
				state api.TaskState
			}{
				{other.Id, api.TaskState_TASK_FAILED}, {strings.Repeat("x", 25), api.TaskState_TASK_FAILED}, {"", api.TaskState_TASK_FAILED},
				{mine.Id, api.TaskState_TASK_ORPHANED}, {mine.Id, 75}, {mine.Id, api.TaskState_TASK_PENDING}, {mine.Id, -3},
				{mine.Id, api.TaskState_TASK_STARTING}, {mine.Id, api.TaskState_TASK_RUNNING}, {mine.Id, api.TaskState_TASK_ACCEPTED},
			} {
				s.Send(&api.TaskReport{TaskId: r.id, Status: &api.TaskStatus{State: r.state, Message: strings.Repeat("é", 4000)}})
			}
			<-s.Context().Done()
			return nil
		}}
		ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
		defer cancel()
		m.serve(ctx, n)
		reports := m.taken()
		for _, r := range reports {
			if r.NodeId != m.nodeID || r.Report.TaskId != mine.Id || len(r.Report.Status.Message) > 1024 {
				t.Errorf("reported %v", r)
			}
		}
		if len(reports) == 0 || reports[len(reports)-1].Report.Status.State != api.TaskState_TASK_RUNNING {
			t.Errorf("reports = %v, want running last", reports)
		}
		if m.refused != 1 || m.log.count("ignored report of node") != 1 {
			t.Errorf("%d reports were refused, want that of another's task", m.refused)
		}
	})
}

// Reports are repeated until the store shows them, because the leader may lose a report that it has
// accepted.
func TestReportsAreMadeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine := task('a', strings.Repeat("n", warden.IDLength))
		m := newManager(t, store.Wrap(mine))
		n := &node{watch: func(s *reporter) error {
			s.Send(&api.TaskReport{TaskId: mine.Id, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}})
			<-s.Context().Done()
			return nil
		}}
		// at heartbeats, 10 s apart or up to 3 s more
		ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
		defer cancel()
		m.serve(ctx, n)
		if n := len(m.taken()); n != 4 {
			t.Errorf("%d reports in 45 s, want 4", n)
		}
	})
}

// A new session passes on only the reports that the store does not show yet.
func TestStoredReportsAreNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine := task('a', strings.Repeat("n", warden.IDLength))
		mine.Status.State = api.TaskState_TASK_RUNNING
		m := newManager(t, store.Wrap(mine))
		say := func(states ...api.TaskState) int {
			n := &node{watch: func(s *reporter) error {
				for _, state := range states {
					s.Send(&api.TaskReport{TaskId: mine.Id, Status: &api.TaskStatus{State: state, Message: "again"}})
				}
				<-s.Context().Done()
				return nil
			}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			m.serve(ctx, n)
			return len(m.taken())
		}
		for range 3 {
			if n := say(api.TaskState_TASK_ACCEPTED, api.TaskState_TASK_STARTING, api.TaskState_TASK_RUNNING); n != 0 {
				t.Fatalf("%d reports of what the store shows", n)
			}
		}
		if n := say(api.TaskState_TASK_RUNNING, api.TaskState_TASK_FAILED); n != 1 {
			t.Errorf("%d reports of a task that failed, want 1", n)
		}
	})
}

// TestFlood: a node that never stops repeating itself is cut off.
func TestFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine := task('a', strings.Repeat("n", warden.IDLength))
		m := newManager(t, store.Wrap(mine))
		n := &node{watch: func(s *reporter) error {
			for range 100_000 {
				if err := s.Send(&api.TaskReport{TaskId: mine.Id, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}}); err != nil {
					return err
				}
			}
			return nil
		}}
		took, err := m.serve(t.Context(), n)
		wantEnd(t, err, took, warden.CodeLimited, 0)
		if n := len(m.taken()); n != 1 {
			t.Errorf("%d reports, want 1", n)
		}
	})
}

// A wrong clock and an invalid description each cause one warning. The session goes on.
func TestDescriptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		n := &node{describe: func(context.Context) (*api.DescribeReply, error) {
			return &api.DescribeReply{TimeNs: time.Now().Add(-time.Minute).UnixNano(), Description: &api.NodeDescription{Hostname: "a\nb"}}, nil
		}}
		var claims []*api.SessionClaim
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(time.Minute, func() {
			claims = m.Claims()
			cancel(errors.New("enough"))
		})
		m.serve(ctx, n)
		if len(claims) != 1 || claims[0].Description != nil || claims[0].SkewNs != int64(-time.Minute) {
			t.Errorf("Claims() = %v", claims)
		}
		if a, b := m.log.count("node's clock is wrong"), m.log.count("ignored description of node"); a != 1 || b != 1 {
			t.Errorf("%d warnings of the clock, %d of the description, want 1 each", a, b)
		}
		if claims := m.Claims(); len(claims) != 0 {
			t.Errorf("Claims() = %v after the end", claims)
		}
	})
}

// TestHugeDescription: an answer above its bound ends the session.
func TestHugeDescription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		took, err := m.serve(t.Context(), &node{describe: func(context.Context) (*api.DescribeReply, error) {
			return &api.DescribeReply{Description: &api.NodeDescription{Hostname: strings.Repeat("a", 1<<20)}}, nil
		}})
		wantEnd(t, err, took, warden.CodeTooLarge, 0)
	})
}

// An evicted node gets one call of Evict, in a live session or in a new one. The session ends after
// evictTimeout even if the node does not answer.
func TestEvictedNodeThatIgnoresIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		var got []*api.EvictRequest
		calls := 0
		n := &node{
			describe: func(context.Context) (*api.DescribeReply, error) {
				calls++
				return &api.DescribeReply{TimeNs: time.Now().UnixNano()}, nil
			},
			evict: func(ctx context.Context, r *api.EvictRequest) error {
				got = append(got, r)
				<-ctx.Done()
				return nil
			}}
		ctx, cancel := context.WithCancelCause(t.Context())
		time.AfterFunc(3*time.Second, func() { cancel(warden.Errorf(warden.CodeEvicted, "", "removed")) })
		took, err := m.serve(ctx, n)
		wantEnd(t, err, took, warden.CodeEvicted, 4*time.Second)
		calls = 0
		m.peer.Tombstone = &api.Tombstone{Id: m.nodeID, Meta: &api.Meta{Index: 9}, RemovedNs: 8}
		took, err = m.serve(t.Context(), n)
		wantEnd(t, err, took, warden.CodeEvicted, time.Second)
		if calls != 0 || len(got) != 2 || got[0].NodeId != m.nodeID || got[1].Index != 9 || got[1].TimeNs != 8 {
			t.Errorf("%d other calls, evicts %v", calls, got)
		}
	})
}

// A node with an expired leaf is only asked for a CSR, repeatedly. If it installs the new leaf but
// does not reconnect, it is cut off.
func TestRenewOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t, store.Wrap(task('a', strings.Repeat("n", warden.IDLength), "secret")))
		m.peer.RenewOnly = true
		var asked []time.Duration
		start := time.Now()
		n := &node{
			assign: func(grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
				t.Error("Assign was called")
				return nil
			},
			watch: func(*reporter) error {
				t.Error("Watch was called")
				return nil
			},
			renew: func(*api.RenewRequest) ([]byte, error) {
				if got := m.Claims(); len(got) != 0 {
					t.Errorf("Claims() = %v, want none for a session that cannot take tasks", got)
				}
				asked = append(asked, time.Since(start))
				switch len(asked) {
				case 1:
					return nil, errors.New("no entropy")
				case 2:
					return make([]byte, warden.CSRBytesMax+1), nil
				case 3:
					return nil, nil
				}
				return []byte("csr"), nil
			}}
		took, err := m.serve(t.Context(), n)
		wantEnd(t, err, took, warden.CodeUnavailable, 3500*time.Millisecond+10*time.Second)
		if len(asked) != 4 || asked[1] != 500*time.Millisecond || asked[2] != 1500*time.Millisecond || len(m.issued) != 1 {
			t.Errorf("asked at %v, issued at %v", asked, m.issued)
		}
	})
}

// A node gets the secret of its own task, but not that of an ended task or of another node's task.
// No value is logged.
func TestI6NothingUnneeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := func(c string) string { return strings.Repeat(c, warden.IDLength) }
		secret := func(c string) []*api.Object {
			return []*api.Object{store.Wrap(&api.Secret{Id: id(c), Name: c, CurrentVersion: 1}),
				store.Wrap(&api.SecretVersion{Id: id(c) + "@1", SecretId: id(c), Version: 1, SizeBytes: 10})}
		}
		mine, stopping, ended, others := task('a', id("n"), id("1")), task('b', id("n"), id("2")), task('c', id("n"), id("3")), task('d', id("o"), id("4"))
		stopping.DesiredState = api.TaskState_TASK_SHUTDOWN
		ended.Status.State = api.TaskState_TASK_FAILED
		objects := []*api.Object{store.Wrap(mine), store.Wrap(stopping), store.Wrap(ended), store.Wrap(others)}
		for _, c := range []string{"1", "2", "3", "4"} {
			objects = append(objects, secret(c)...)
		}
		m := newManager(t, objects...)
		var sets []*api.AssignmentSet
		n := &node{assign: func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
			for {
				set, err := s.Recv()
				if err != nil {
					return err
				}
				sets = append(sets, set)
				s.Send(&api.AssignmentAck{Sequence: set.Sequence})
			}
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		m.serve(ctx, n)
		if len(sets) != 1 || !sets[0].Complete || len(sets[0].PutTasks) != 3 || len(sets[0].PutSecrets) != 1 || sets[0].PutSecrets[0].SecretId != id("1") ||
			string(sets[0].PutSecrets[0].Data) != "canary-value" {
			t.Errorf("sets = %v", sets)
		}
		if m.log.count("canary") != 0 {
			t.Error("a value was logged")
		}
		if len(m.opened) != 1 || m.opened[0].Use(func([]byte) error { return nil }) == nil {
			t.Errorf("%d values were opened, want one, wiped", len(m.opened))
		}
	})
}

// A registry login is withdrawn once the node has the image, even if its assignment does not change
// otherwise.
func TestI6LoginIsTakenBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		login := strings.Repeat("1", warden.IDLength)
		web := task('a', strings.Repeat("n", warden.IDLength))
		web.Login = &api.SecretReference{SecretId: login, Version: 1}
		m := newManager(t, store.Wrap(web), store.Wrap(&api.Secret{Id: login, Name: "registry.example", CurrentVersion: 1, Login: &api.RegistryLogin{Registry: "registry.example"}}),
			store.Wrap(&api.SecretVersion{Id: login + "@1", SecretId: login, Version: 1, SizeBytes: 10}))
		var sets []*api.AssignmentSet
		n := &node{assign: func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
			for {
				set, err := s.Recv()
				if err != nil {
					return err
				}
				sets = append(sets, set)
				s.Send(&api.AssignmentAck{Sequence: set.Sequence})
			}
		}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() { m.serve(ctx, n) })
		time.Sleep(5 * time.Second)
		storetest.Propose(t, m.store, &api.Operation{Of: &api.Operation_ReportTask{ReportTask: &api.ReportTask{TaskId: web.Id, NodeId: web.NodeId,
			Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}}}})
		wg.Wait()
		if len(sets) != 2 || len(sets[0].PutSecrets) != 1 || !slices.Equal(sets[1].RemoveSecrets, []string{login + "@1"}) {
			t.Errorf("sets = %v, want the login with the task, and that it goes when the task runs", sets)
		}
	})
}

// A manager without its lease sends heartbeats, but neither assignments nor renewals. It sends
// these once it has the lease again.
func TestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t, store.Wrap(task('a', strings.Repeat("n", warden.IDLength))))
		m.held = true
		m.peer.NotAfter = time.Now().Add(5 * time.Second)
		var set, renewed time.Duration
		start := time.Now()
		n := &node{
			assign: func(s grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
				got, err := s.Recv()
				if err != nil {
					return err
				}
				set = time.Since(start)
				s.Send(&api.AssignmentAck{Sequence: got.Sequence})
				<-s.Context().Done()
				return nil
			},
			renew: func(*api.RenewRequest) ([]byte, error) {
				renewed = time.Since(start)
				return []byte("csr"), nil
			},
		}
		time.AfterFunc(time.Minute, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.held = false
		})
		m.serve(t.Context(), n)
		for _, got := range []time.Duration{set, renewed} {
			if got < time.Minute || got > time.Minute+time.Second {
				t.Errorf("set after %v, renewal after %v, want both when the lease came after a minute", set, renewed)
			}
		}
	})
}

// A request for a log that the node no longer accepts ends with the session, whatever the caller's
// deadline.
func TestLogOfADyingSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		var wg sync.WaitGroup
		defer wg.Wait()
		others, end := context.WithCancel(t.Context())
		defer end()
		// another node's session: the gRPC client that they share goes on
		wg.Go(func() { m.serve(others, &node{}) })
		synctest.Wait()
		m.peer.NodeID = strings.Repeat("o", warden.IDLength)
		near, far := net.Pipe()
		server := grpc.NewServer()
		api.RegisterSessionServer(server, &node{})
		lis := &oneConn{conn: make(chan net.Conn, 1), done: make(chan struct{})}
		lis.conn <- near
		wg.Go(func() { server.Serve(lis) })
		wg.Go(func() { m.Serve(t.Context(), far, m.peer) })
		synctest.Wait()
		wg.Go(server.GracefulStop) // waits for the end of Watch
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start, got := time.Now(), make(chan error, 1)
		go func() {
			got <- m.Logs(ctx, m.peer.NodeID, &api.LogsRequest{Follow: true}, func(*api.LogChunk) error { return nil })
		}()
		synctest.Wait()
		server.Stop()
		if err := <-got; warden.CodeOf(err) != warden.CodeUnavailable || time.Since(start) > time.Second {
			t.Errorf("Logs = %v [%s] after %s, want [%s] at once", err, warden.CodeOf(err), time.Since(start), warden.CodeUnavailable)
		}
	})
}

// A node cannot steer the manager with the code of an error, or turn that code into a metric's
// label.
func TestCodesOfNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newManager(t)
		m.peer.NotAfter = time.Now().Add(-time.Second) // a renewal is due
		evicts := 0
		took, err := m.serve(t.Context(), &node{
			renew: func(*api.RenewRequest) ([]byte, error) {
				return nil, api.Error(&warden.Error{Code: "x", Err: errors.New("no")})
			},
			evict: func(context.Context, *api.EvictRequest) error { evicts++; return nil },
			watch: func(*reporter) error {
				time.Sleep(time.Second)
				return api.Error(warden.Errorf(warden.CodeEvicted, "", "I was removed"))
			},
		})
		wantEnd(t, err, took, warden.CodeEvicted, time.Second)
		if evicts != 0 {
			t.Error("a node that says that it was evicted was told so")
		}
		var f api.ManagerFacts
		m.Facts(&f)
		if len(f.Renewals) != 1 || f.Renewals[0].Result != "other" {
			t.Errorf("renewals = %v, want %q", f.Renewals, "other")
		}
	})
}
