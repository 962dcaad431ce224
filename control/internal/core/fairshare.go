package core

import (
	"cmp"
	"context"

	"warden"
	"warden/internal/fairshare"
)

// Shares divides the resources of one manager, so that one caller cannot lock the others out.
// docs/reference/limits.md lists the numbers.
type Shares struct {
	Plans     fairshare.Share // calls of CheckPlan
	Resolves  fairshare.Share // calls that contact a registry
	Execs     fairshare.Share // commands in tasks
	Backups   fairshare.Share // backups that go to operators; each one holds an old view in memory
	Transfers fairshare.Share // backups, restores and moves of volumes
	// SocketBackups limits the backups that are requested over the local socket. It is separate
	// from Backups, so that no operator can delay those backups.
	SocketBackups fairshare.Share
	Logs          fairshare.Share // logs of tasks that are being read
	// AuditChecks and Pushes are queues in front of work that a manager does for one call at a
	// time.
	AuditChecks, Pushes fairshare.Share
	AuditBytes          fairshare.Pace  // bytes of the audit log that are parsed for a caller
	UsageCalls          fairshare.Share // calls of Usage
	UsageTasks          fairshare.Pace  // tasks whose usage a caller gets
}

func newShares() *Shares {
	return &Shares{
		Plans:         fairshare.Share{Each: 1, Total: 2},
		Resolves:      fairshare.Share{Each: 8, Total: 16},
		Execs:         fairshare.Share{Each: 256, Total: 512},
		Backups:       fairshare.Share{Each: 2, Total: 4},
		Transfers:     fairshare.Share{Each: 8, Total: 32},
		SocketBackups: fairshare.Share{Each: 2, Total: 2},
		Logs:          fairshare.Share{Each: 2048},
		AuditChecks:   fairshare.Share{Each: 1},
		Pushes:        fairshare.Share{Each: 1},
		AuditBytes:    fairshare.Pace{Burst: 64 << 20, PerSecond: 8 << 20},
		UsageCalls:    fairshare.Share{Each: 256},
		UsageTasks:    fairshare.Pace{Burst: 250_000, PerSecond: 50_000},
	}
}

// Who returns the key of the caller's shares. All keys and connections of an operator have the same
// key.
func (s *Call) Who() string { return s.Actor.Kind + ":" + cmp.Or(s.Actor.Id, s.Actor.Name) }

// Turn waits for one unit of the share. Errors: CodeTimeout.
func (s *Call) Turn(ctx context.Context, op string, share *fairshare.Share) (done func(), err error) {
	done, err = share.Wait(ctx, s.Who(), 1)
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
	done, room := s.Shares.Logs.Try(s.LogReader(), 1)
	if !room {
		return nil, warden.Errorf(warden.CodeLimited, "", "all your calls together may read at most %d logs at a time", s.Shares.Logs.Each)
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
			if err := s.Shares.AuditBytes.Spend(ctx, s.Who(), ScanStep); err != nil {
				return err
			}
		}
		return nil
	}
}

// MayAsk waits for a free slot for a registry request. The caller releases the slot with done.
// Errors: CodeLimited.
func (s *Call) MayAsk(ctx context.Context) (done func(), err error) {
	if done, err = s.Shares.Resolves.Wait(ctx, s.Who(), 1); err != nil {
		return nil, warden.Errorf(warden.CodeLimited, "", "this manager asks too many registries at once")
	}
	return done, nil
}
