package liveness

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/allowance"
	"warden/store"
)

// LeaderConfig is what a Leader needs of its manager. All fields are required.
type LeaderConfig struct {
	NodeID   string
	Store    *store.Store
	Clocks   *Clocks
	Origins  func(map[string]string)          // takes where another manager sees connections of managers come from, by node ID
	Refused  func(error)                      // counts what a node was refused
	Reported func()                           // called after each report of what a manager says of itself
	Cloned   func(nodeID, ip, otherIP string) // told when two daemons are connected with one key of a node; may be nil
	Logger   *slog.Logger
}

// Leader is what a manager does with the reports of all managers while it leads, and what it knows by them. Safe for concurrent use.
type Leader struct {
	*Table
	cfg       LeaderConfig
	described allowance.Allowance // descriptions
}

// NewLeader returns the leader's side of a manager, which need not lead yet.
func NewLeader(cfg LeaderConfig) *Leader {
	table := newTable()
	table.self = cfg.NodeID
	return &Leader{Table: table, cfg: cfg, described: allowance.Allowance{Burst: describeBurst, Period: warden.DescribePeriod}}
}

// Report takes a manager's report: claims into memory, descriptions and task states into the log. Errors: CodeNotLeader, or another of the store's,
// where this manager does not lead; CodeUnsupported where the other does not know the rules in force; those of a command.
func (l *Leader) Report(ctx context.Context, from string, req *api.ReportRequest) (*api.ReportReply, error) {
	start := time.Now()
	if err := l.cfg.Store.Fresh(ctx); err != nil { // the reply extends a lease: it may not come from who was a leader
		return nil, warden.Wrap("taking a report", err)
	}
	if err := l.cfg.Store.View().KnowsRules(req.ApplyVersion); err != nil {
		return nil, warden.Wrap("taking a report of manager "+from, err)
	}
	if from != l.cfg.NodeID {
		l.cfg.Origins(req.Origins)
	}
	lost := l.Take(from, req, start)
	for _, c := range l.clones(req.Outlived, start) {
		if l.cfg.Cloned != nil {
			l.cfg.Cloned(c.nodeID, c.ip, c.otherIP)
		}
	}
	ops := l.describe(req.Claims, lost)
	for _, t := range req.Tasks {
		ops = append(ops, &api.Operation{Of: &api.Operation_ReportTask{ReportTask: &api.ReportTask{
			NodeId: t.NodeId, TaskId: t.GetReport().GetTaskId(), Status: t.GetReport().GetStatus(),
		}}})
	}
	pctx := ctx
	if len(req.Tasks) == 0 { // what nodes say of themselves comes again, and the lease of the manager that reports it does not wait for it
		var cancel context.CancelFunc
		pctx, cancel = context.WithTimeout(ctx, warden.ReportPeriod)
		defer cancel()
	}
	for left := batches(ops); len(left) > 0; left = left[1:] {
		if _, err := l.cfg.Store.Propose(pctx, l.command(left[0])); err != nil {
			for _, op := range slices.Concat(left...) { // an honest node does not pay for a leader that can commit nothing
				if d := op.GetDescribeNode(); d != nil {
					l.described.Refund(d.NodeId)
				}
			}
			refused := []warden.Code{warden.CodeClock, warden.CodeUnavailable, warden.CodeTimeout} // whatever the command is
			if len(req.Tasks) > 0 || !l.cfg.Store.IsLeader() || !slices.Contains(refused, warden.CodeOf(err)) {
				return nil, err
			}
			l.cfg.Logger.Debug("failed to store descriptions", "error", err)
			break
		}
	}
	if len(req.Tasks) == 0 { // what managers say of themselves
		l.cfg.Reported()
	}
	return &api.ReportReply{CommitIndex: l.cfg.Store.CommitIndex(), CloseSessions: lost, TimeNs: time.Now().UnixNano(), LeaderId: l.cfg.NodeID}, nil
}

// batches cuts operations into commands that stay within warden.CommandBytes, however much nodes say of themselves.
func batches(ops []*api.Operation) (out [][]*api.Operation) {
	start, size := 0, 0
	for i, op := range ops {
		n := proto.Size(op) + 16
		if i > start && (i-start >= 500 || size+n > warden.CommandBytes/2) {
			out, start, size = append(out, ops[start:i]), i, 0
		}
		size += n
	}
	if start < len(ops) {
		out = append(out, ops[start:])
	}
	return out
}

// command returns what stores a part of a report.
func (l *Leader) command(ops []*api.Operation) *api.Command {
	return store.Command(store.System("report", l.cfg.NodeID), ops...)
}

// describeBurst is how many descriptions of one node are stored at once: that of its join, and those of a few changes and restarts.
// From then on it is one each warden.DescribePeriod.
const describeBurst = 4

// describe returns what stores the descriptions in a report that differ from the records, as far as their nodes have not used up what the
// log takes of them: a manager reports a description until the record shows it, so what is held back comes again, or something newer
// in its place. lost are the sessions that lost their claim: what they say is old.
func (l *Leader) describe(claims []*api.SessionClaim, lost []string) (ops []*api.Operation) {
	v, now := l.cfg.Store.View(), time.Now()
	for _, c := range claims {
		if c.Description == nil { // as the record says
			continue
		}
		n := v.Node(c.NodeId)
		if n == nil || n.Shows(c.Description, c.Ip) || slices.Contains(lost, c.SessionId) {
			continue
		}
		if v.ApplyVersion() < 2 && n.Ip == c.Ip && proto.Equal(n.Description, c.Description) { // the host name follows later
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

// Liveness returns how a node is: it is the orchestrator's Config.Liveness. A node that has only just joined is unknown, not down.
func (l *Leader) Liveness(nodeID string) api.Liveness {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.of(nodeID, l.cfg.Store.View().Node(nodeID), time.Now())
}

// reachable reports whether a manager reported to this leader lately.
func (l *Leader) reachable(id string) bool {
	if id == l.cfg.NodeID {
		return true
	}
	r, ok := l.Reported(id)
	return ok && time.Since(r.At) < warden.LeasePush
}

// Describe adds to a node's state what is known here. Raft is set already.
func (l *Leader) Describe(s *api.NodeState) {
	s.Liveness = l.Liveness(s.NodeId)
	if c, ok := l.Claim(s.NodeId); ok {
		s.SessionManager, s.SeenNs, s.RenewError = c.Manager, c.Seen.UnixNano(), c.RenewError
	}
	s.Message = l.skewed(s.NodeId, s.Raft)
	if s.WaitsAt = l.waitsAt(s.NodeId, time.Now()); s.WaitsAt != "" {
		s.Message = fmt.Sprintf("waits for approval at %s: if you have started this node there, run `wardenctl node approve %s`", s.WaitsAt, s.NodeId)
	}
	if a := l.alarm(s.NodeId); a != "" {
		s.Message = a
	}
	if s.Raft != "" {
		s.Reachable = l.reachable(s.NodeId)
		if r, ok := l.Reported(s.NodeId); ok {
			s.LockState, s.UnlockKeyId, s.DekGeneration = r.lock.GetLockState(), r.lock.GetUnlockKeyId(), r.lock.GetDekGeneration()
			if r.writeFailure != "" && s.Message == "" {
				s.Message = "it cannot write its log, so it does not count towards a majority: " + r.writeFailure
			}
		}
	}
}

// skewed says how far a node's clock is from this leader's or, where it is not known how far that one's is, from that of the manager which
// has the node's session: either may be out. raft is the node's part in it, as in api.NodeState. Of the leader itself it says why there can
// be no changes. "" where nothing is to be said.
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

// ahead returns how far a node's clock is ahead of this leader's. Where that is not known, not even through those that have sessions, it is
// how far it is ahead of another manager's.
func (l *Leader) ahead(id string) (skew time.Duration, of string) {
	for range 3 { // the node, the manager that has its session, and the one that has that manager's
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
