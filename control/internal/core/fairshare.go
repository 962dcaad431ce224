package core

import (
	"cmp"
	"context"

	"warden"
	"warden/internal/fairshare"
)

// Limits divides the resources of one manager, so that one caller cannot lock the others out.
// docs/reference/limits.md lists the numbers.
type Limits struct {
	Plans     fairshare.Limit // calls of CheckPlan
	Resolves  fairshare.Limit // calls that contact a registry
	Execs     fairshare.Limit // commands in tasks
	Backups   fairshare.Limit // backups that go to operators; each one holds an old view in memory
	Transfers fairshare.Limit // backups, restores and moves of volumes
	// SocketBackups limits the backups that are requested over the local socket. It is separate
	// from Backups, so that no operator can delay those backups.
	SocketBackups fairshare.Limit
	Logs          fairshare.Limit // logs of tasks that are being read
	// AuditChecks and Pushes are queues in front of work that a manager does for one call at a
	// time.
	AuditChecks, Pushes fairshare.Limit
	AuditBytes          fairshare.Pace  // bytes of the audit log that are parsed for a caller
	UsageCalls          fairshare.Limit // calls of Usage
	UsageTasks          fairshare.Pace  // tasks whose usage a caller gets
}

func newLimits() *Limits {
	return &Limits{
		Plans:         fairshare.Limit{Each: 1, Total: 2},
		Resolves:      fairshare.Limit{Each: 8, Total: 16},
		Execs:         fairshare.Limit{Each: 256, Total: 512},
		Backups:       fairshare.Limit{Each: 2, Total: 4},
		Transfers:     fairshare.Limit{Each: 8, Total: 32},
		SocketBackups: fairshare.Limit{Each: 2, Total: 2},
		Logs:          fairshare.Limit{Each: 2048},
		AuditChecks:   fairshare.Limit{Each: 1},
		Pushes:        fairshare.Limit{Each: 1},
		AuditBytes:    fairshare.Pace{Burst: 64 << 20, PerSecond: 8 << 20},
		UsageCalls:    fairshare.Limit{Each: 256},
		UsageTasks:    fairshare.Pace{Burst: 250_000, PerSecond: 50_000},
	}
}

// Who returns the key of the caller's shares. All keys and connections of an operator have the same
// key.
func (s *Call) Who() string { return s.Actor.Kind + ":" + cmp.Or(s.Actor.Id, s.Actor.Name) }

// Turn waits for one unit of the limit. Errors: CodeTimeout.
func (s *Call) Turn(ctx context.Context, op string, limit *fairshare.Limit) (done func(), err error) {
	done, err = limit.Wait(ctx, s.Who(), 1)
	return done, warden.Recode(warden.CodeTimeout, op, err)
}

// LogReader returns the key of the caller's share of logs. It returns "" for admins and users at
// the socket. These callers have no limit, so that a log collector can follow a whole cluster.
func (s *Call) LogReader() string {
	if !s.Limited() {
		return ""
	}
	return s.Who()
}

// MayReadLog counts the log of one task against the caller's share, until done is called. Errors:
// CodeLimited.
func (s *Call) MayReadLog() (done func(), err error) {
	if s.LogReader() == "" {
		return func() {}, nil
	}
	done, room := s.Limits.Logs.Try(s.LogReader(), 1)
	if !room {
		return nil, warden.Errorf(warden.CodeLimited, "", "all your calls together may read at most %d logs at a time", s.Limits.Logs.Each)
	}
	return done, nil
}

const (
	// A line of the audit log that is only read costs its bytes divided by SkimDiscount. A line
	// that is parsed costs all its bytes.
	SkimDiscount = 16
	ScanStep     = 64 << 10 // the bytes that a call pays for at a time
)

// AuditMeter returns the function with which one call pays for its work on the audit log. The
// function waits while an operator who is not an admin exceeds their pace. A call pays in advance,
// so that many short calls are not free.
func (s *Call) AuditMeter() func(ctx context.Context, bytes int) error {
	paid := 0
	return func(ctx context.Context, bytes int) error {
		for paid -= bytes; paid < 0; paid += ScanStep {
			if !s.Limited() {
				continue
			}
			if err := s.Limits.AuditBytes.Spend(ctx, s.Who(), ScanStep); err != nil {
				return err
			}
		}
		return nil
	}
}

// MayAsk waits for a free slot for a registry request. The caller releases the slot with done.
// Errors: CodeLimited.
func (s *Call) MayAsk(ctx context.Context) (done func(), err error) {
	if done, err = s.Limits.Resolves.Wait(ctx, s.Who(), 1); err != nil {
		return nil, warden.Errorf(warden.CodeLimited, "", "this manager asks too many registries at once")
	}
	return done, nil
}
