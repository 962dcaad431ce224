package peers

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/store/storetest"
)

// A session stands for a manager's dispatcher. It gets the name of each call for the node.
type session func(ctx context.Context, call string) error

func noSession(context.Context, string) error {
	return warden.Errorf(warden.CodeUnavailable, "", "no session")
}

func hangs(ctx context.Context, _ string) error {
	<-ctx.Done()
	return warden.Recode(warden.CodeTimeout, "", ctx.Err())
}

// counting returns a session that counts the calls with this name and ends them with err. Other
// calls succeed.
func counting(name string, n *atomic.Int32, err error) session {
	return func(_ context.Context, call string) error {
		if call != name {
			return nil
		}
		n.Add(1)
		return err
	}
}

// accepting is the stream of a node that sends one message, and then waits.
type accepting[In, Out any] struct {
	grpc.ClientStream
	ctx   context.Context
	first *Out
}

func (a *accepting[In, Out]) open(ctx context.Context, _ ...grpc.CallOption) (grpc.BidiStreamingClient[In, Out], error) {
	a.ctx = ctx
	return a, nil
}

func (a *accepting[In, Out]) Send(*In) error   { return nil }
func (a *accepting[In, Out]) CloseSend() error { return nil }
func (a *accepting[In, Out]) Recv() (out *Out, err error) {
	if out, a.first = a.first, nil; out == nil {
		err = hangs(a.ctx, "")
	}
	return out, err
}

func (s session) config() ServerConfig {
	return ServerConfig{
		Logs: func(ctx context.Context, _ string, _ *api.LogsRequest, send func(*api.LogChunk) error) error {
			if err := s(ctx, "logs"); err != nil {
				return err
			}
			return errors.Join(send(&api.LogChunk{Data: []byte("1")}), send(&api.LogChunk{Data: []byte("2")}))
		},
		Check: func(ctx context.Context, _ string, _ *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
			return &api.CheckNetworkReply{}, s(ctx, "check")
		},
		Attest: func(ctx context.Context, _ string, _ *api.AttestRequest) (*api.SignedStatement, error) {
			return &api.SignedStatement{}, s(ctx, "attest")
		},
		Images: func(ctx context.Context, _ string, r *api.ImagesRequest) (*api.ImagesReply, error) {
			if r.Prune {
				return &api.ImagesReply{}, s(ctx, "prune")
			}
			return &api.ImagesReply{}, s(ctx, "images")
		},
		Collect: func(ctx context.Context, _ string, _ *api.CollectRequest) (*api.CollectReply, error) {
			return &api.CollectReply{}, s(ctx, "collect")
		},
		Usage:  func(ctx context.Context, _ string) (*api.NodeUsage, error) { return &api.NodeUsage{}, s(ctx, "usage") },
		Delete: func(ctx context.Context, _, _ string) error { return s(ctx, "delete") },
		Signal: func(ctx context.Context, _ string, _ *api.SignalRequest) error { return s(ctx, "signal") },
		Exec: func(ctx context.Context, _ string, start *api.ExecStart) (*api.ExecCall, error) {
			if err := s(ctx, "exec"); err != nil {
				return nil, err
			}
			return api.OpenExec(ctx, (&accepting[api.ExecInput, api.ExecOutput]{first: &api.ExecOutput{}}).open, start, 0)
		},
		Transfer: func(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error) {
			if err := s(ctx, "transfer"); err != nil {
				return nil, err
			}
			ready := &api.TransferOutput{Receipt: &api.VolumeReceipt{}}
			return api.OpenTransfer(ctx, start, (&accepting[api.TransferInput, api.TransferOutput]{first: ready}).open)
		},
	}
}

// current is a manager of this version.
func (s session) current(base ServerConfig) *grpc.Server { return serving(s.config())(base) }

var relays = []string{"logs", "check", "attest", "images", "prune", "collect", "usage", "delete", "signal", "exec", "transfer"}

func replied[T any](reply *T, err error) error {
	if err == nil && reply == nil {
		return errors.New("no reply")
	}
	return err
}

// callNode makes the named call at a manager that lacks the node's session. That manager believes
// that the first of the others has the session.
func callNode(t *testing.T, name string, others ...func(ServerConfig) *grpc.Server) error {
	task := storetest.Task(storetest.Service("web", warden.DefaultZone), 1)
	ids, p := serve(t, task, others...)
	own, claim := session(noSession).config(), func(string) string { return ids[0] }
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer func() {
		if ctx.Err() != nil {
			t.Errorf("%s waited until its caller gave up", name)
		}
		cancel()
	}()
	switch name {
	case "logs":
		var lines string
		err := (&Logs{p, own.Logs, claim}).RelayLogs(ctx, "node", &api.LogsRequest{TaskId: task.Id}, func(c *api.LogChunk) error {
			lines += string(c.Data)
			return nil
		})
		if err == nil && lines != "12" {
			t.Errorf("RelayLogs() sent %q, want 12", lines)
		}
		return err
	case "check":
		return replied((&Checks{p, own.Check, claim}).CheckNetwork(ctx, "node", &api.CheckNetworkRequest{}))
	case "attest":
		return replied((&Statements{p, own.Attest, claim}).Attest(ctx, "node", &api.AttestRequest{}))
	case "images", "prune":
		return replied((&Images{p, own.Images, claim}).NodeImages(ctx, "node", &api.ImagesRequest{Prune: name == "prune"}))
	case "collect":
		return replied((&Outputs{p, own.Collect, claim}).Collect(ctx, "node", &api.CollectRequest{TaskId: task.Id}))
	case "usage":
		return replied((&Samples{p, own.Usage, claim}).Usage(ctx, "node"))
	case "delete":
		return (&Volumes{p, own.Delete, claim}).DeleteVolume(ctx, "node", "data")
	case "signal":
		return (&Signals{p, own.Signal}).Send(ctx, "node", &api.SignalRequest{Reference: task.Id, Caller: &api.Actor{}})
	case "exec":
		call, err := (&Execs{p, own.Exec}).Open(ctx, "node", &api.ExecStart{Reference: task.Id, Caller: &api.Actor{}})
		if err == nil && chans.IsClosed(call.Done()) {
			t.Error("Open() returned a command that has ended")
		}
		return err
	}
	call, err := (&Transfers{p, own.Transfer}).Open(ctx, &api.TransferStart{})
	if err == nil && chans.IsClosed(call.Done()) {
		t.Error("Open() returned a transfer that has ended")
	}
	return err
}

// each runs the test for all the calls at once.
func each(t *testing.T, calls []string, test func(t *testing.T, call string)) {
	var all sync.WaitGroup
	for _, call := range calls {
		all.Go(func() { t.Run(call, func(t *testing.T) { test(t, call) }) })
	}
	all.Wait()
}

// The node's answer arrives although another manager hangs, also if that answer is a refusal.
func TestRelaysPassAHangingManager(t *testing.T) {
	each(t, relays, func(t *testing.T, call string) {
		for _, want := range []error{nil, warden.Errorf(warden.CodeUnsupported, "", "the node is too old"),
			warden.Errorf(warden.CodeLimited, "", "the node is busy")} {
			var n atomic.Int32
			err := callNode(t, call, session(hangs).current, counting(call, &n, want).current)
			if warden.CodeOf(err) != warden.CodeOf(want) || n.Load() != 1 {
				t.Fatalf("%s = %v after %d calls on the node, want %v after one", call, err, n.Load(), want)
			}
		}
	})
}

func TestRelaysWithoutASession(t *testing.T) {
	each(t, relays, func(t *testing.T, call string) {
		if err := callNode(t, call, session(noSession).current); warden.CodeOf(err) != warden.CodeUnavailable {
			t.Errorf("%s = %v, want %s", call, err, warden.CodeUnavailable)
		}
	})
}

func TestRelaysPassAReplicaThatLacksTheTask(t *testing.T) {
	each(t, []string{"logs", "collect", "signal"}, func(t *testing.T, call string) {
		behind := func(base ServerConfig) *grpc.Server {
			base.Store = storetest.New(t)
			return session(noSession).current(base)
		}
		if err := callNode(t, call, behind, counting(call, new(atomic.Int32), nil).current); err != nil {
			t.Errorf("%s = %v, want success", call, err)
		}
	})
}

// Two managers reach the node, as when the node changes its manager during the search.
func TestDeletionsReachTheNodeOnce(t *testing.T) {
	each(t, []string{"delete", "prune"}, func(t *testing.T, call string) {
		var n atomic.Int32
		works := counting(call, &n, nil)
		losesReply := counting(call, &n, warden.Errorf(warden.CodeUnavailable, "", "the session has ended"))
		// A manager that hangs must not get the call, which it could pass on when it wakes.
		frozen := session(func(ctx context.Context, c string) error { works(ctx, c); return hangs(ctx, c) })
		for name, c := range map[string]struct {
			manager func(ServerConfig) *grpc.Server
			want    warden.Code
		}{
			"current managers": {works.current, ""},
			"a lost reply":     {losesReply.current, warden.CodeUnavailable},
		} {
			n.Store(0)
			err := callNode(t, call, frozen.current, session(noSession).current, c.manager, c.manager)
			if warden.CodeOf(err) != c.want || n.Load() != 1 {
				t.Fatalf("%s with %s = %v after %d calls, want %q after one", call, name, err, n.Load(), c.want)
			}
		}
	})
}

// Two managers reach the node, and both send the first line. The second line comes only after the
// call to one of them has ended. callNode checks the lines.
func TestLogComesThroughOneManager(t *testing.T) {
	var asked atomic.Int32
	both, haveBoth := context.WithCancel(t.Context())
	defer haveBoth()
	ended, end := context.WithCancel(t.Context())
	defer end()
	manager := serving(ServerConfig{Logs: func(ctx context.Context, _ string, _ *api.LogsRequest, send func(*api.LogChunk) error) error {
		context.AfterFunc(ctx, end)
		if asked.Add(1) == 2 {
			haveBoth()
		}
		<-both.Done()
		send(&api.LogChunk{Data: []byte("1")})
		<-ended.Done()
		return send(&api.LogChunk{Data: []byte("2")})
	}})
	if err := callNode(t, "logs", manager, manager); err != nil {
		t.Errorf("RelayLogs() = %v, want success", err)
	}
}

func TestLogOfARemovedTask(t *testing.T) {
	ids, p := serve(t, storetest.Task(storetest.Service("web", warden.DefaultZone), 1), session(noSession).current)
	logs := &Logs{p, session(noSession).config().Logs, func(string) string { return ids[0] }}
	if err := logs.RelayLogs(t.Context(), "node", &api.LogsRequest{TaskId: warden.NewID()}, nil); warden.CodeOf(err) != warden.CodeNotFound {
		t.Errorf("RelayLogs() = %v, want %s", err, warden.CodeNotFound)
	}
}

func TestATimeoutOfTheNodeEndsTheSearch(t *testing.T) {
	each(t, []string{"check", "images", "usage", "delete"}, func(t *testing.T, call string) {
		silent := counting(call, new(atomic.Int32), warden.Errorf(warden.CodeTimeout, "", "the node does not answer"))
		if err := callNode(t, call, session(hangs).current, silent.current); warden.CodeOf(err) != warden.CodeTimeout {
			t.Errorf("%s = %v, want %s", call, err, warden.CodeTimeout)
		}
	})
}

func TestALogFindsANodeThatReconnectsWhileAManagerHangs(t *testing.T) {
	var isBack atomic.Bool
	later := session(func(ctx context.Context, call string) error {
		if isBack.Swap(true) {
			return nil
		}
		return noSession(ctx, call)
	})
	if err := callNode(t, "logs", later.current, session(hangs).current); err != nil {
		t.Errorf("RelayLogs() = %v, want success", err)
	}
}

func TestAMissingLogIsReportedWhileAManagerHangs(t *testing.T) {
	task := storetest.Task(storetest.Service("web", warden.DefaultZone), 1)
	missing := counting("logs", new(atomic.Int32), warden.Errorf(warden.CodeNotFound, "", "no log"))
	_, p := serveAt(t, warden.ApplyVersion, task, session(hangs).current, missing.current)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	logs := &Logs{p, session(noSession).config().Logs, func(string) string { return "" }}
	if err := logs.RelayLogs(ctx, "node", &api.LogsRequest{TaskId: task.Id}, nil); warden.CodeOf(err) != warden.CodeNotFound || ctx.Err() != nil {
		t.Errorf("RelayLogs() = %v, want %s before the deadline", err, warden.CodeNotFound)
	}
}
