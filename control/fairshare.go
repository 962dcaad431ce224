package control

import (
	"cmp"
	"context"

	"warden"
	"warden/internal/fairshare"
)

// shares divides the resources of one manager, so that one caller cannot lock the others out.
// docs/reference/limits.md lists the numbers.
type shares struct {
	plans    fairshare.Share // calls of CheckPlan
	resolves fairshare.Share // calls that contact a registry
	execs    fairshare.Share // commands in tasks
	backups  fairshare.Share // backups that go to operators
	// socketBackups is separate from backups, so that no operator can hold up the socket's backups.
	socketBackups fairshare.Share
	logs          fairshare.Share // logs of tasks that are being read
	// auditChecks and pushes are queues in front of work that a manager does for one call at a
	// time.
	auditChecks, pushes fairshare.Share
	auditBytes          fairshare.Pace // bytes of the audit log that are parsed for a caller
}

func newShares() *shares {
	return &shares{
		plans:         fairshare.Share{Each: 1, Total: 2},
		resolves:      fairshare.Share{Each: resolvesAtOnce, Total: 2 * resolvesAtOnce},
		execs:         fairshare.Share{Each: execsMax, Total: 2 * execsMax},
		backups:       fairshare.Share{Each: backupsAtOnce, Total: 2 * backupsAtOnce},
		socketBackups: fairshare.Share{Each: backupsAtOnce, Total: backupsAtOnce},
		logs:          fairshare.Share{Each: 2048},
		auditChecks:   fairshare.Share{Each: 1},
		pushes:        fairshare.Share{Each: 1},
		auditBytes:    fairshare.Pace{Burst: 64 << 20, PerSecond: 8 << 20},
	}
}

// who returns the key of the caller's shares. All keys and connections of an operator have the same
// key.
func (s *call) who() string { return s.actor.Kind + ":" + cmp.Or(s.actor.Id, s.actor.Name) }

// turn waits for one unit of the share. Errors: CodeTimeout.
func (s *call) turn(ctx context.Context, op string, share *fairshare.Share) (done func(), err error) {
	done, err = share.Wait(ctx, s.who(), 1)
	return done, warden.Recode(warden.CodeTimeout, op, err)
}

// logReader returns the key of the caller's share of logs. It returns "" for admins and users at
// the socket. These callers have no limit, so that a log collector can follow a whole cluster.
func (s *call) logReader() string {
	if !s.limited() {
		return ""
	}
	return s.who()
}

// mayReadLog counts the log of one task against the caller's share, until done is called. Errors:
// CodeLimited.
func (s *call) mayReadLog() (done func(), err error) {
	if s.logReader() == "" {
		return func() {}, nil
	}
	done, room := s.shares.logs.Try(s.logReader(), 1)
	if !room {
		return nil, warden.Errorf(warden.CodeLimited, "", "all your calls together may read at most %d logs at a time", s.shares.logs.Each)
	}
	return done, nil
}

const (
	// A line of the audit log that is only read costs its bytes divided by skimDiscount. A line
	// that is parsed costs all its bytes.
	skimDiscount = 16
	scanStep     = 64 << 10 // the bytes that a call pays for at a time
)

// auditMeter returns the function with which one call pays for its work on the audit log. The
// function waits while an operator who is not an admin exceeds their pace. A call pays in advance,
// so that many short calls are not free.
func (s *call) auditMeter() func(ctx context.Context, bytes int) error {
	paid := 0
	return func(ctx context.Context, bytes int) error {
		for paid -= bytes; paid < 0; paid += scanStep {
			if !s.limited() {
				continue
			}
			if err := s.shares.auditBytes.Spend(ctx, s.who(), scanStep); err != nil {
				return err
			}
		}
		return nil
	}
}
