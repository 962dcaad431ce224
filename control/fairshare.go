package control

import (
	"cmp"
	"context"

	"warden"
	"warden/internal/fairshare"
)

// shares divides the resources of one manager, so that one caller cannot lock the others out.
// docs/limits.md lists the numbers.
type shares struct {
	plans    fairshare.Share // calls of CheckPlan
	resolves fairshare.Share // calls that contact a registry
	execs    fairshare.Share // commands in tasks
	backups  fairshare.Share // backups that go to operators
	// socketBackups is separate from backups, so that no operator can hold up the socket's backups.
	socketBackups fairshare.Share
	// logs counts followed logs. Each of them may occupy one of the 4,096 calls between two
	// managers, which forwarded changes need too.
	logs fairshare.Share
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

// mayFollow reserves one followed log, and reports whether the caller's share had room. Admins and
// users at the socket have no limit, so that a log collector can follow a whole cluster.
func (s *call) mayFollow() (done func(), room bool) {
	if !s.limited() {
		return func() {}, true
	}
	return s.shares.logs.Try(s.who(), 1)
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
