package liveness

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/finding"
	"warden/internal/state/allowance"
	"warden/store"
)

// LeaderConfig holds the dependencies of a Leader. All fields but Cloned are required.
type LeaderConfig struct {
	NodeID string
	Store  *store.Store
	Clocks *Clocks
	// Origins receives the IP addresses from which managers connect to the reporting manager, by
	// node ID.
	Origins func(map[string]string)
	// Refused counts a refusal of something that a node sent.
	Refused func(error)
	// Reported is called after each report about a manager itself, but not after reports of tasks.
	Reported func()
	// Cloned is called when two daemons are connected with the same key of a node. It may be nil.
	Cloned func(nodeID, ip, otherIP string)
	Logger *slog.Logger
}

// Leader processes the reports of all managers while this manager leads, and answers questions from
// them about the state of nodes. Safe for concurrent use.
type Leader struct {
	*Table
	cfg       LeaderConfig
	described allowance.Allowance // rate limit for storing each node's description
}

// NewLeader returns the leader's side of a manager, which need not lead yet.
func NewLeader(cfg LeaderConfig) *Leader {
	table := newTable()
	table.self = cfg.NodeID
	return &Leader{Table: table, cfg: cfg, described: allowance.Allowance{Burst: describeBurst, Period: warden.DescribePeriod}}
}

// Report processes a manager's report. It keeps the claims in memory, and commits descriptions and
// task states to the log.
//
// It returns CodeNotLeader or another error of the store if this manager does not lead,
// CodeUnsupported if the reporting manager does not support the cluster's apply version, or the
// error of a failed command.
func (l *Leader) Report(ctx context.Context, from string, req *api.ReportRequest) (*api.ReportReply, error) {
	start := time.Now()
	// The reply extends the sender's lease, so a deposed leader must not answer.
	if err := l.cfg.Store.Fresh(ctx); err != nil {
		return nil, warden.Wrap("taking a report", err)
	}
	if err := l.cfg.Store.View().KnowsRules(req.ApplyVersion); err != nil {
		return nil, warden.Wrap("taking a report of manager "+from, err)
	}
	if from != l.cfg.NodeID {
		l.cfg.Origins(req.Origins)
	}
	l.noteRenewals(req.RenewLeases)
	lost := l.Take(from, req, start)
	// A report that mentions no session cannot reveal a cloned node, so skip the search.
	if len(req.Claims)+len(req.Outlived) > 0 {
		for _, c := range l.clones(req.Outlived, start) {
			if l.cfg.Cloned != nil {
				l.cfg.Cloned(c.nodeID, c.ip, c.otherIP)
			}
		}
	}
	ops := append(l.describe(req.Claims, lost), clearStrays(l.cfg.Store.View(), req.Claims)...)
	for _, t := range req.Tasks {
		ops = append(ops, &api.Operation{Of: &api.Operation_ReportTask{ReportTask: &api.ReportTask{
			NodeId: t.NodeId, TaskId: t.GetReport().GetTaskId(), Status: t.GetReport().GetStatus(),
		}}})
	}
	pctx := ctx
	// Use a short timeout for descriptions. They will be reported again, and the renewal of the
	// sender's lease must not wait for them.
	if len(req.Tasks) == 0 {
		var cancel context.CancelFunc
		pctx, cancel = context.WithTimeout(ctx, warden.ReportPeriod)
		defer cancel()
	}
	for left := store.Batches(ops); len(left) > 0; left = left[1:] {
		if _, err := l.cfg.Store.Propose(pctx, l.command(left[0])); err != nil {
			// Refund the rate limit, so that an honest node is not penalised when the leader cannot
			// commit.
			for _, op := range slices.Concat(left...) {
				if d := op.GetDescribeNode(); d != nil {
					l.described.Refund(d.NodeId)
				}
			}
			// These errors do not depend on the content of the command. A paused cluster answers
			// CodeUnsupported, and needs the managers' reports to end its pause.
			refused := []warden.Code{warden.CodeClock, warden.CodeUnavailable, warden.CodeTimeout, warden.CodeUnsupported}
			if len(req.Tasks) > 0 || !l.cfg.Store.IsLeader() || !slices.Contains(refused, warden.CodeOf(err)) {
				return nil, err
			}
			l.cfg.Logger.Debug("failed to store descriptions", "error", err)
			break
		}
	}
	if len(req.Tasks) == 0 { // The report is about the manager itself.
		l.cfg.Reported()
	}
	return &api.ReportReply{CommitIndex: l.cfg.Store.CommitIndex(), CloseSessions: lost, TimeNs: time.Now().UnixNano(), LeaderId: l.cfg.NodeID}, nil
}

// command returns the command that commits one batch of a report.
func (l *Leader) command(ops []*api.Operation) *api.Command {
	return store.Command(store.System("report", l.cfg.NodeID), ops...)
}

// describeBurst is how many descriptions of one node are stored without delay. That is enough for
// the node's join and a few changes and restarts. After that, one description is stored per
// warden.DescribePeriod.
const describeBurst = 4

// describe returns the operations that store the descriptions in claims that differ from the
// records. It skips nodes that have exceeded their rate limit. That loses nothing, because a
// manager reports a node's latest description until the record shows it. It also skips the sessions
// in lost, which have been replaced and are out of date.
func (l *Leader) describe(claims []*api.SessionClaim, lost []string) (ops []*api.Operation) {
	v, now := l.cfg.Store.View(), time.Now()
	for _, c := range claims {
		if c.Description == nil { // The record is up to date.
			continue
		}
		n := v.Node(c.NodeId)
		if n == nil || v.Described(n, c.Description, c.Ip) || slices.Contains(lost, c.SessionId) {
			continue
		}
		if stores, news := l.described.Spend(c.NodeId, c.SessionId, now); !stores {
			if news {
				err := warden.Errorf(warden.CodeLimited, "storing the description of node "+c.NodeId, "it has changed more than %d times in %s", describeBurst, describeBurst*warden.DescribePeriod)
				l.cfg.Refused(err)
				l.cfg.Logger.Info("delayed storing the description of a node", "node_id", c.NodeId, "session_id", c.SessionId, "reason", err)
			}
			continue
		}
		ops = append(ops, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{
			NodeId: c.NodeId, Description: c.Description, Ip: c.Ip,
		}}})
	}
	return ops
}

// Liveness returns whether a node is ready, down or unknown. It implements
// orchestrator.Config.Liveness. A node that has just joined is unknown, not down.
func (l *Leader) Liveness(nodeID string) api.Liveness {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if s := l.at(nodeID, now); s != api.Liveness_LIVENESS_DOWN {
		return s // The record matters only for a node that seems to be down.
	}
	return l.of(nodeID, l.cfg.Store.View().Node(nodeID), now)
}

// reachable reports whether the manager id has reported to this leader within LeasePush.
func (l *Leader) reachable(id string) bool {
	if id == l.cfg.NodeID {
		return true
	}
	r, ok := l.Reported(id)
	return ok && time.Since(r.At) < warden.LeasePush
}

// Describe adds the leader's knowledge of a node to s. The caller has already set s.Raft.
func (l *Leader) Describe(s *api.NodeState) {
	if s.Liveness = l.Liveness(s.NodeId); s.Liveness == api.Liveness_LIVENESS_DOWN {
		s.Absence = l.Absence(s.NodeId)
	}
	if c, ok := l.Claim(s.NodeId); ok {
		s.SessionManager, s.SeenNs, s.RenewError = c.Manager, c.Seen.UnixNano(), c.RenewError
		// A rotation does not wait for the tasks of a node that is down.
		if s.Liveness != api.Liveness_LIVENESS_DOWN {
			s.Identity = c.Identity
		}
	}
	add := func(kind *finding.Kind, text, advice string) {
		if text != "" {
			s.Causes = append(s.Causes, &api.Finding{Code: kind.Code, Text: text, Advice: advice})
		}
	}
	n := l.cfg.Store.View().Node(s.NodeId)
	if s.WaitsAt = l.waitsAt(s.NodeId, time.Now()); s.WaitsAt != "" && n.GetRestored() {
		s.NewKey = l.newKey(s.NodeId)
	}
	switch alarm := l.alarm(s.NodeId); {
	case alarm != "" && n == nil:
		// The ID is that of an operator's key. Package control adds the remedy.
		add(finding.NodeKeyCopied, alarm, "")
	case alarm != "":
		add(finding.NodeKeyCopied, alarm, clusterhealth.RemoveStolen(s.NodeId))
	case s.WaitsAt != "" && n.GetRestored():
		add(finding.RestoredNodeWaits, clusterhealth.WaitsAfterRestore(s), "")
	case s.WaitsAt != "":
		add(finding.NodeWaits, "waits for approval at "+s.WaitsAt,
			": if you have started this node there, run `wardenctl node approve "+s.NodeId+"`")
	default:
		add(finding.ClockWrong, l.skewed(s.NodeId, s.Raft), "")
	}
	if s.Raft != "" {
		s.Reachable = l.reachable(s.NodeId)
		if r, ok := l.Reported(s.NodeId); ok {
			s.LockState, s.UnlockKeyId, s.DekGeneration = r.lock.GetLockState(), r.lock.GetUnlockKeyId(), r.lock.GetDekGeneration()
			s.Protection, s.Duties = r.protection, r.duties
			if r.writeFailure != "" && len(s.Causes) == 0 {
				add(finding.CannotWrite, "it cannot write its log, so it does not count towards a majority: "+r.writeFailure, "")
			}
			add(finding.AuditFailing, r.auditTrouble, "")
			add(finding.BackupFailing, r.backupTrouble, "")
		}
	}
	s.Message = strings.Join(finding.List(s.Causes).Lines(), "; ")
}

// skewed returns a message if a node's clock differs from the leader's by more than SkewWarn, and
// "" otherwise. If the skew to the leader is unknown, it compares the node with the manager that
// has the node's session. Either of the two clocks may be the wrong one. raft is the node's role in
// raft, as in api.NodeState.
//
// For the leader itself, the message explains why the clocks prevent changes.
func (l *Leader) skewed(id, raft string) string {
	if id == l.cfg.NodeID {
		if err := l.cfg.Clocks.Check(l.cfg.Store); err != nil {
			return "changes are refused: " + err.Error()
		}
		if err := l.cfg.Store.View().CheckTime(l.cfg.Clocks.Time()); err != nil {
			return "changes are refused: " + err.Error() + "; " + warden.HintOf(err)
		}
		return ""
	}
	skew, manager := l.ahead(id)
	if skew.Abs() <= warden.SkewWarn {
		return ""
	}
	if n := l.cfg.Store.View().Node(manager); n != nil {
		manager = n.GetHostname()
	}
	said := fmt.Sprintf("its clock is %s that of manager %s", warden.FormatSkew(skew), manager)
	if raft == "nonvoter" && skew.Abs() > warden.SkewMax {
		said += "; it gets no vote until they agree"
	}
	return said
}

// ahead returns how far a node's clock is ahead of another clock, and the ID of the manager that
// has the other clock. That manager is this leader if the skews along the node's session lead to
// it. Otherwise it is the last manager on that path.
func (l *Leader) ahead(id string) (skew time.Duration, of string) {
	// Follow at most three steps: the node, the manager that has the node's session, and the
	// manager that has that manager's session.
	for range 3 {
		if d, known := l.cfg.Clocks.Skew(id); known || id == l.cfg.NodeID {
			return skew + d, l.cfg.NodeID
		}
		c, ok := l.Claim(id)
		if !ok || time.Since(c.Seen) > warden.NodeDownAfter {
			break
		}
		skew, id = skew+c.Skew, c.Manager
	}
	return skew, id
}
