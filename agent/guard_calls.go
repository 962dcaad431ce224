package agent

import (
	"cmp"
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/guard/ledger"
)

// guardedCalls lists the calls that a guarded node answers. The node refuses every other call, so a
// call that is added later stays closed until somebody has given it a rule.
var guardedCalls = []string{
	api.Session_Describe_FullMethodName, api.Session_Assign_FullMethodName, api.Session_Watch_FullMethodName,
	api.Session_Renew_FullMethodName, api.Session_Install_FullMethodName, api.Session_Network_FullMethodName,
	api.Session_Identify_FullMethodName, api.Session_CheckNetwork_FullMethodName, api.Session_Images_FullMethodName,
	api.Session_ListTasks_FullMethodName, api.Session_Logs_FullMethodName, api.Session_Wipe_FullMethodName,
	api.Session_Evict_FullMethodName, api.Session_Charter_FullMethodName, api.Session_Attest_FullMethodName,
	api.Session_Usage_FullMethodName, api.Session_TransferVolume_FullMethodName,
}

// refusedCalls says what some of the other calls would do.
var refusedCalls = map[string]string{
	api.Session_Exec_FullMethodName:         "run a command in a task, attach to it, copy its files or list its processes",
	api.Session_Signal_FullMethodName:       "send a signal to a task",
	api.Session_DeleteVolume_FullMethodName: "delete a volume",
	api.Session_Collect_FullMethodName:      "collect the values that a job has made",
	api.ZoneView_Push_FullMethodName:        "feed the read-only API",
}

// admit refuses a call that a guarded node does not answer.
func (s *session) admit(method string) error {
	if s.a.cfg.Guard == nil || slices.Contains(guardedCalls, method) {
		return nil
	}
	err := warden.Errorf(warden.CodeDenied, "", "a guarded node does not let a manager %s", cmp.Or(refusedCalls[method], "call "+method))
	s.a.refuse(err, "manager_id", s.manager)
	return err
}

// refuse puts a refusal of a guarded node into the log and into the node's report.
func (a *Agent) refuse(err error, attrs ...any) {
	a.cfg.Guard.Refused(err)
	a.cfg.Logger.Error("refused a manager's request", append(attrs, "error", err)...)
}

var errNotGuarded = warden.Errorf(warden.CodeUnsupported, "", "the node is not guarded")

// Charter takes a part of the zone's charter.
func (s *session) Charter(_ context.Context, part *api.CharterPart) (*api.CharterProgress, error) {
	if s.a.cfg.Guard == nil {
		return nil, errNotGuarded
	}
	progress, err := s.charter.Take(part)
	if ledger.IsRefusal(err) {
		s.a.refuse(err, "manager_id", s.manager)
	} else if err != nil {
		s.a.cfg.Logger.Error("could not take the zone's charter", "error", err)
	}
	return progress, err
}

// Attest returns a signed statement of the tasks and volumes that this node has.
func (s *session) Attest(ctx context.Context, req *api.AttestRequest) (*api.SignedStatement, error) {
	a, l := s.a, s.a.cfg.Guard
	if l == nil {
		return nil, errNotGuarded
	}
	host := a.cfg.Describe()
	statement := &api.NodeStatement{Nonce: req.GetNonce(), Zone: l.Keys().Zone(), Hostname: host.GetHostname(), NodeId: a.cfg.NodeID,
		Os: host.GetOs(), Arch: host.GetArch(), Report: l.Report()}
	// Ask after Report, so that the network is compared with the reported entry or a newer one.
	statement.NetworkLag = a.networkLag(ctx)
	a.stateVolumes(statement)
	charter := l.Charter()
	a.mu.Lock()
	for _, t := range a.tasks {
		if t.status.GetState().Ended() || t.signed.Task == nil && t.exec == nil {
			continue
		}
		stated, spec := &api.StatedTask{TaskId: t.id, Slot: t.signed.GetSlot(), Order: &api.OrderLine{Service: t.signed.GetServiceName()}}, t.signed.GetSpec()
		if orders, err := t.signed.Covered(charter); err == nil {
			stated.Order = orders[0].Line()
		}
		for i, r := range spec.Files() {
			stated.Values = append(stated.Values, &api.ValueLine{Config: i >= len(spec.Secrets), Name: r.SecretName, Version: r.Version})
		}
		statement.Tasks = append(statement.Tasks, stated)
	}
	a.mu.Unlock()
	return l.Keys().Attest(statement)
}

// networkLag says why the network may still allow something that the charter forbids, or returns
// "".
func (a *Agent) networkLag(ctx context.Context) string {
	if n, ok := a.cfg.Network.(interface{ CharterLag(context.Context) string }); ok {
		return OneLine(n.CharterLag(ctx))
	}
	// The process of an earlier daemon may still run, with an earlier charter.
	return "the daemon could not start its network; read its log, and restart the daemon"
}

// guardReport returns the guard's part of the node's description. The part lacks the newest entry,
// because managers would otherwise store a description of each node for each entry. The caller
// holds mu.
func (a *Agent) guardReport() *api.GuardReport {
	if a.cfg.Guard == nil {
		return nil
	}
	r := a.cfg.Guard.Report()
	if r.Length == 0 && (a.session == nil || !a.session.ruled) {
		r.Trouble = "" // The manager sends the charter before the first assignment set.
	}
	r.Length, r.Pin = 0, nil
	return r
}
