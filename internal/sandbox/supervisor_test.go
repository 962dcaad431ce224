package sandbox

import (
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"warden"
	"warden/test/testcluster"
)

func TestBadChildIsReplaced(t *testing.T) {
	needRoot(t)
	for _, order := range []string{"exit", "hang", "flood the output", "flood the link with small messages", "flood the link with large messages"} {
		t.Run(order, func(t *testing.T) {
			timing := Timing{Probe: 10 * time.Millisecond, Answer: time.Hour}
			if order == "hang" {
				timing.Answer = time.Second
			}
			var first, latest atomic.Pointer[Child]
			s := Supervise(obedient, slog.New(slog.NewTextHandler(t.Output(), nil)), timing, Work{
				Needed: func() bool { return true },
				Forget: func() {},
				Feed: func(c *Child) error {
					if first.CompareAndSwap(nil, c) {
						// the supervisor has to notice by itself
						_, _ = c.Call(Message{Data: []byte(order)})
					} else if c != first.Load() {
						latest.Store(c)
					}
					return nil
				}})
			defer s.Stop()
			testcluster.Until(t, "another child answers", func() bool { return latest.Load() != nil && latest.Load().Probe() == nil })
			if statusOf(first.Load().Pid) != "" {
				t.Error("the first child still runs")
			}
		})
	}
}

func TestFailingChildrenAreReportedWhileNeeded(t *testing.T) {
	needRoot(t)
	var done atomic.Bool
	s := Supervise(obedient, slog.New(slog.DiscardHandler), Timing{}, Work{
		Needed: func() bool { return !done.Load() },
		Forget: func() {},
		Feed: func(c *Child) error {
			_, err := c.Call(Message{Data: []byte("exit")})
			return err
		}})
	defer s.Stop()
	if err := s.Sync(t.Context()); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("Sync() = %v, want unavailable", err)
	}
	if got := Faults(); len(got) != 1 || !IsFailing(got[0]) || !strings.Contains(fmt.Sprint(got), "exit status 3") {
		t.Errorf("Faults() = %v, want the failure with its cause", got)
	}
	done.Store(true)
	if err := s.Sync(t.Context()); err != nil || len(Faults()) > 0 {
		t.Errorf("without work, Sync() = %v and Faults() = %v, want none", err, Faults())
	}
}
