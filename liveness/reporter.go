package liveness

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/store"
)

// Sessions gives access to the sessions that nodes have with this manager.
type Sessions interface {
	Claims() []*api.SessionClaim
	Waiting() map[string]string // IP addresses of nodes that need an approval, by node ID
	Close(sessionID, reason string)
}

// ReporterConfig holds the dependencies of a Reporter. Only NewKeys, Protection, Duties, Outlived,
// BackupTrouble and Leases may be nil.
type ReporterConfig struct {
	Store    *store.Store
	Sessions Sessions
	NewKeys  func() map[string][]byte // see api.ReportRequest.NewKeys
	Lease    *Lease
	Alarms   *Alarms
	// Lock reports how this manager's own keys are sealed.
	Lock func() *api.ManagerLock
	// Protection reports how this manager's host guards its keys. It may be nil.
	Protection func() *api.KeyProtection
	// Duties reports whether the daemon writes backups and serves metrics. It may be nil.
	Duties func() *api.ManagerDuties
	// Origins returns the IP addresses from which other managers are connected, by node ID.
	Origins func() map[string]string
	// Send sends a report to the leader, which may be this manager.
	Send func(context.Context, *api.ReportRequest) (*api.ReportReply, error)
	// CaughtUp is called once, when the replica first catches up with a leader.
	CaughtUp func()
	// Outlived returns the IDs of sessions that still answered after Sessions.Close, each only
	// once.
	Outlived func() []string
	// BackupTrouble says why scheduled backups fail, or returns "".
	BackupTrouble func() string
	// Leases returns the nodes that ask for a renewal of their tasks' leases. renew is called once
	// the leader has noted them, and this replica has caught up.
	Leases func() (nodeIDs []string, renew func())
	Logger *slog.Logger
}

// Reporter sends this manager's reports to the leader, and renews the lease with each answer. Safe
// for concurrent use.
type Reporter struct {
	cfg               ReporterConfig
	due               chan struct{} // signals Run to report at once
	settled           *time.Timer   // fires settleTime after the last call of Opened
	catching, telling flight
	told              atomic.Pointer[toldTime] // nil before the leader's first answer
	listed            atomic.Pointer[listing]  // nil before the first report with sessions
}

// listing describes the last report with sessions that a leader has answered.
type listing struct {
	at       time.Time
	term     uint64
	sessions int
}

const (
	// crowd is the number of sessions at which listPause and queuePatience start to apply.
	crowd = 100
	// After a report that lists n sessions, extra reports omit the list for n times listPause. Each
	// join and each closed session asks for a report, so the work would otherwise grow with the
	// square of the number of nodes.
	listPause = 500 * time.Microsecond
)

// recent reports whether a report at the time now can leave the sessions out.
func (l *listing) recent(now time.Time, term uint64) bool {
	return l != nil && l.term == term && l.sessions >= crowd && now.Sub(l.at) < min(time.Duration(l.sessions)*listPause, 2*warden.ReportPeriod)
}

// toldTime is the time in an answer of the leader, and when that answer arrived.
type toldTime struct{ leader, arrived time.Time }

// LeaderTime returns the present time on the leader's clock. A leader steps down if the majority
// disagrees with its clock, but nothing stops a follower whose clock is wrong.
func (r *Reporter) LeaderTime() time.Time {
	if t := r.told.Load(); t != nil {
		return t.leader.Add(time.Since(t.arrived))
	}
	return time.Now()
}

// NewReporter returns a Reporter. Call Run to start the periodic reports.
func NewReporter(cfg ReporterConfig) *Reporter {
	r := &Reporter{cfg: cfg, due: make(chan struct{}, 1), settled: time.NewTimer(settleTime)}
	r.settled.Stop()
	return r
}

// A burst of sessions is over when none has opened for settleTime.
const settleTime = 200 * time.Millisecond

// Opened notes a new session, and does not block. Run sends an early report once no session has
// opened for settleTime, so that the nodes are ready sooner.
func (r *Reporter) Opened() { r.settled.Reset(settleTime) }

// Ask makes Run send a report soon. It does not block.
func (r *Reporter) Ask() { chans.Notify(r.due) }

// reportGap is the minimum time between two reports of Run.
const reportGap = 20 * time.Millisecond

// Run reports every ReportPeriod and whenever asked. It returns when ctx ends.
func (r *Reporter) Run(ctx context.Context) {
	tick := time.NewTicker(warden.ReportPeriod)
	defer tick.Stop()
	settled := r.settled.C
	for {
		list := false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			list, settled = true, r.settled.C
			select {
			case <-settled: // This report covers the burst.
			default:
			}
		case <-settled:
			// New sessions cause at most one report in each period, however often nodes dial.
			list, settled = true, nil
		case <-r.due:
		}
		rctx, cancel := context.WithTimeout(ctx, warden.LeasePush)
		err := r.sync(rctx, list)
		cancel()
		if err != nil {
			r.cfg.Logger.Debug("failed to report to the leader", "error", err)
		}
		warden.Sleep(ctx, reportGap) // Calls of Ask during this pause share the next report.
		if err == nil && r.cfg.Lease.Begin() {
			r.cfg.Logger.Info("caught up with the leader", "index", r.cfg.Store.AppliedIndex())
			r.cfg.CaughtUp()
		}
	}
}

// sync reports to the leader and returns when this replica has applied what the leader had
// committed then. The report lists the sessions if list is set, or if no recent report has.
func (r *Reporter) sync(ctx context.Context, list bool) error {
	start, lock := time.Now(), r.cfg.Lock()
	req := &api.ReportRequest{
		AppliedIndex: r.cfg.Store.AppliedIndex(), TimeNs: start.UnixNano(), Alarms: r.cfg.Alarms.Recent(start),
		LockState: lock.LockState, UnlockKeyId: lock.UnlockKeyId, DekGeneration: lock.DekGeneration,
		ApplyVersion: warden.ApplyVersion, Origins: r.cfg.Origins(),
	}
	term := r.cfg.Store.Term()
	if list = list || !r.listed.Load().recent(start, term); list {
		req.Claims, req.Waiting = r.cfg.Sessions.Claims(), r.cfg.Sessions.Waiting()
	}
	if r.cfg.Protection != nil {
		req.Protection = r.cfg.Protection()
	}
	if r.cfg.Duties != nil {
		req.Duties = r.cfg.Duties()
	}
	if r.cfg.NewKeys != nil && len(req.Waiting) > 0 {
		req.NewKeys = r.cfg.NewKeys()
	}
	if r.cfg.Outlived != nil {
		req.Outlived = r.cfg.Outlived()
	}
	if err := r.cfg.Store.WriteFailure(); err != nil {
		req.WriteFailure = strings.ToValidUTF8(err.Error(), "")
	}
	if r.cfg.BackupTrouble != nil {
		req.BackupTrouble = r.cfg.BackupTrouble()
	}
	audit := r.cfg.Store.Audit().Health()
	req.AuditTrouble, req.AuditHeld = audit.Trouble(), audit.Held()
	renew := func() {}
	if r.cfg.Leases != nil {
		req.RenewLeases, renew = r.cfg.Leases()
	}
	reply, err := r.cfg.Send(ctx, req)
	if err != nil {
		return err
	}
	if list {
		r.listed.Store(&listing{start, term, len(req.Claims)})
	}
	r.told.Store(&toldTime{time.Unix(0, reply.TimeNs), time.Now()})
	for _, id := range reply.CloseSessions {
		r.cfg.Sessions.Close(id, "the node has a newer session with another manager")
	}
	if err := r.cfg.Store.WaitApplied(ctx, reply.CommitIndex); err != nil {
		return err
	}
	r.cfg.Lease.Renew(start)
	renew()
	return nil
}

// CatchUp waits until this replica has applied everything that the leader had committed at some
// moment after the call. Concurrent callers share one report.
func (r *Reporter) CatchUp(ctx context.Context) error {
	return r.syncOnce(ctx, &r.catching, false)
}

// Sessions is like CatchUp, but the leader also learns the present state of all sessions.
func (r *Reporter) Sessions(ctx context.Context) error { return r.syncOnce(ctx, &r.telling, true) }

// syncOnce runs sync once for all callers that wait in fl.
func (r *Reporter) syncOnce(ctx context.Context, fl *flight, list bool) error {
	return fl.join(ctx, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		return r.sync(ctx, list)
	})
}

// reportTasksMax is the timeout for a report of task states. After a timeout the states are sent
// again, possibly to a new leader.
const reportTasksMax = 10 * time.Second

// Tasks sends task states to the leader. It implements dispatcher.Config.Report.
func (r *Reporter) Tasks(ctx context.Context, reports []*api.NodeTaskReport) error {
	ctx, cancel := context.WithTimeout(ctx, reportTasksMax)
	defer cancel()
	_, err := r.cfg.Send(ctx, &api.ReportRequest{AppliedIndex: r.cfg.Store.AppliedIndex(), Tasks: reports, TimeNs: time.Now().UnixNano(), ApplyVersion: warden.ApplyVersion})
	return err
}
