package dispatcher

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/internal/running/protection"
	"warden/taskspec"
)

// Limits on reports.
const (
	reportTextMax  = 1 << 10 // bytes of a report's message, and of its error
	reportBatchMax = 400
	// reportBytesMax ends a batch early, so that the batch stays below warden.CommandBytes.
	reportBytesMax   = warden.CommandBytes * 3 / 4
	abilitiesMax     = 16
	flipsMax         = 3       // readiness changes of one task between two calls of repeat
	tunnelKeysMax    = 4       // keys of the current and the previous epoch, plus a margin
	saidIPsMax       = 16      // IP addresses that a node may report
	sizeMax          = 1 << 50 // nano CPUs or bytes of memory that a node may claim to have
	reportBackoffMin = 100 * time.Millisecond
	reportBackoffMax = 2 * time.Second
	// gatherTime times the number of sessions is the pause between two batches of a burst, unless a
	// full batch waits. Every manager syncs its log for each batch, so fewer batches cost less.
	gatherTime = 40 * time.Microsecond
)

type reportKey struct{ nodeID, taskID string }

// reports queues the newest state of each task until that state is delivered. Its size depends on
// the number of tasks, not on the number of reports.
type reports struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex // guards the fields below; never held across I/O
	pending map[reportKey]*api.TaskReport
	order   []reportKey // keys of pending, in order of first arrival
}

func newReports() *reports {
	return &reports{wake: make(chan struct{}, 1), pending: map[reportKey]*api.TaskReport{}}
}

// back queues reports again that could not be delivered. It skips tasks for which a newer report
// has arrived.
func (r *reports) back(batch []*api.NodeTaskReport) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range batch {
		key := reportKey{b.GetNodeId(), b.GetReport().GetTaskId()}
		if _, newer := r.pending[key]; !newer {
			r.order = append(r.order, key)
			r.pending[key] = b.GetReport()
		}
	}
	chans.Notify(r.wake)
}

// add queues each report of the node, unless a later state of its task is queued already.
func (r *reports) add(nodeID string, all ...*api.TaskReport) {
	if len(all) == 0 {
		return
	}
	r.mu.Lock()
	for _, report := range all {
		key := reportKey{nodeID, report.GetTaskId()}
		old, waits := r.pending[key]
		if !waits {
			r.order = append(r.order, key)
		}
		if old.GetStatus().GetState() <= report.GetStatus().GetState() {
			r.pending[key] = report
		}
	}
	r.mu.Unlock()
	chans.Notify(r.wake)
}

// queued returns the number of reports that wait.
func (r *reports) queued() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.order)
}

// take removes and returns up to reportBatchMax reports, the oldest first.
func (r *reports) take() []*api.NodeTaskReport {
	r.mu.Lock()
	defer r.mu.Unlock()
	batch := make([]*api.NodeTaskReport, 0, min(len(r.order), reportBatchMax))
	for size := 0; len(batch) < cap(batch) && size < reportBytesMax; {
		key := r.order[len(batch)]
		size += proto.Size(r.pending[key])
		batch = append(batch, &api.NodeTaskReport{NodeId: key.nodeID, Report: r.pending[key]})
		delete(r.pending, key)
	}
	if r.order = r.order[len(batch):]; len(r.order) == 0 {
		r.order = nil
	}
	return batch
}

// deliver sends the queued reports to the leader, one batch at a time, and retries with backoff. It
// returns when ctx ends.
func (d *Dispatcher) deliver(ctx context.Context) {
	backoff := reportBackoffMin
	for ctx.Err() == nil {
		batch := d.reports.take()
		if len(batch) == 0 {
			select {
			case <-d.reports.wake:
			case <-ctx.Done():
			}
			continue
		}
		err := d.cfg.Report(ctx, batch)
		if err == nil {
			backoff = reportBackoffMin
			if len(batch) > 1 && max(len(batch), d.reports.queued()) < reportBatchMax {
				warden.Sleep(ctx, d.perSession(gatherTime).Truncate(5*time.Millisecond))
			}
			continue
		}
		d.reports.back(batch)
		if ctx.Err() == nil {
			d.cfg.Logger.Warn("could not deliver task reports", "reports", len(batch), "error", err)
		}
		warden.Sleep(ctx, backoff)
		backoff = min(2*backoff, reportBackoffMax)
	}
}

// reportable reports whether nodes are allowed to report the task state s.
func reportable(s api.TaskState) bool {
	_, known := api.TaskState_name[int32(s)]
	return known && s >= api.TaskState_TASK_ACCEPTED && s <= api.TaskState_TASK_SHUTDOWN
}

// cutReport returns a copy of the report without unknown fields, and with its texts truncated to
// reportTextMax.
func cutReport(r *api.TaskReport) *api.TaskReport {
	s := r.GetStatus()
	return &api.TaskReport{TaskId: r.GetTaskId(), Status: &api.TaskStatus{State: s.GetState(), Message: warden.Cut(s.GetMessage(), reportTextMax),
		Error: warden.Cut(s.GetError(), reportTextMax), ExitCode: s.GetExitCode(), TimeNs: s.GetTimeNs(),
		Ready: s.GetReady() && s.GetState() == api.TaskState_TASK_RUNNING, Refreshes: s.GetRefreshes(), Health: known(s.GetHealth()), Silent: cutPorts(s.GetSilent()),
		MissingVolume: warden.Cut(s.GetMissingVolume(), reportTextMax), Exposed: cutPorts(s.GetExposed()), OutOfMemory: s.GetOutOfMemory(),
		LeaseEnded: s.GetLeaseEnded(), Pull: s.CutPull(), Ipv6: cutIPv6(s),
		SilentServers: s.GetSilentServers(), ImageCommand: api.CutCommand(s.GetImageCommand()), Reloading: s.CutReloading()}}
}

// withOwnServers returns the report with only those silent servers that the task's spec names. That
// bounds the list.
func withOwnServers(r *api.TaskReport, task *api.Task) *api.TaskReport {
	said := r.GetStatus().GetSilentServers()
	if len(said) == 0 {
		return r
	}
	status := api.Shallow(r.Status)
	status.SilentServers = slices.DeleteFunc(task.GetSpec().ShareServers(), func(server string) bool {
		return status.State != api.TaskState_TASK_RUNNING || !slices.Contains(said, server)
	})
	return &api.TaskReport{TaskId: r.TaskId, Status: status}
}

// imageCommand returns the image's command from the first status that has one. A restarted daemon
// reports no command, so callers also pass the task's earlier statuses.
func imageCommand(statuses ...*api.TaskStatus) []string {
	for _, s := range statuses {
		if words := s.GetImageCommand(); len(words) > 0 {
			return words
		}
	}
	return nil
}

// known returns h if h is a defined value. Any other value becomes HEALTH_STARTING, because the
// task is not known to be healthy.
func known(h api.Health) api.Health {
	if _, exists := api.Health_name[int32(h)]; exists {
		return h
	}
	return api.Health_HEALTH_STARTING
}

// checkDescription returns CodeInvalid if a node's description is malformed or exceeds a limit.
func checkDescription(d *api.NodeDescription) error {
	bad := func(what string) error {
		return warden.Errorf(warden.CodeInvalid, "checking the node's description", "%s is missing, malformed or too large", what)
	}
	switch {
	case d == nil:
		return bad("the description")
	case !isText(d.GetHostname(), warden.HostnameMax):
		return bad("the host name")
	case d.GetNanoCpus() < 0 || d.GetNanoCpus() > sizeMax || d.GetMemoryBytes() < 0 || d.GetMemoryBytes() > sizeMax:
		return bad("the number of CPUs or the size of the memory")
	case len(d.GetEngineLabels()) > warden.LabelsMax:
		return bad("the list of labels")
	case len(api.CutEngineVolumes(d.GetEngineVolumes())) < len(d.GetEngineVolumes()):
		return bad("the list of its engine's volumes")
	}
	for _, s := range []string{d.GetOs(), d.GetArch(), d.GetArchVariant(), d.GetVersion(), d.GetExecutor(), d.GetSecretMounts(),
		d.GetKernelVersion()} {
		if !isText(s, warden.NameMax) {
			return bad("the platform, kernel, version, executor or kind of secret mounts")
		}
	}
	if len(d.GetAbilities()) > abilitiesMax {
		return bad("the list of abilities")
	}
	for _, a := range d.GetAbilities() {
		if !isText(a.GetKind(), warden.NameMax) || !isText(a.GetExecutor(), warden.NameMax) || !isText(a.GetTrouble(), warden.LabelValueMax) ||
			!isText(a.GetUnusedLogDriver(), warden.LabelValueMax) {
			return bad("an ability")
		}
	}
	if disks := d.GetShortDisks(); len(disks) > api.ShortDisksMax || slices.ContainsFunc(disks, func(s *api.ShortDisk) bool {
		return !isText(s.GetPath(), warden.LabelKeyMax) || s.GetFreeBytes() < 0 || s.GetSizeBytes() < 0
	}) {
		return bad("the list of short disks")
	}
	if troubles := d.GetLogTroubles(); len(troubles) > api.LogTroublesMax || slices.ContainsFunc(troubles, func(t *api.LogTrouble) bool {
		return taskspec.CheckLogDestinations(t.GetDestination()) != nil || !isText(t.GetFailure(), warden.LabelValueMax) ||
			t.GetGapService() != "" && warden.CheckNameAnyCase("service", t.GetGapService()) != nil
	}) {
		return bad("the report about its logs")
	}
	if all := d.GetDroppedProtections(); len(all) > protection.DroppedMax || slices.ContainsFunc(all, func(p *api.DroppedProtection) bool {
		return !isText(p.GetName(), warden.NameMax) || !isText(p.GetReason(), warden.LabelValueMax)
	}) {
		return bad("the list of dropped protections")
	}
	if g := d.GetGuard(); len(g.GetPin()) > 0 || !isText(g.GetTrouble(), warden.LabelValueMax) || !isText(g.GetRefusal(), warden.LabelValueMax) {
		return bad("the report of its guard")
	}
	for _, s := range []string{d.GetSeal().GetClearZoneKey(), d.GetSeal().GetClearKeyFile(), d.GetSeal().GetFailure()} {
		if !isText(s, warden.LabelValueMax) {
			return bad("the report about its sealed key")
		}
	}
	if !networkReported(d.GetNetwork()) || !portsReported(d) {
		return bad("the report of its network")
	}
	for k, v := range d.GetEngineLabels() {
		if k == "" || !isText(k, warden.LabelKeyMax) || !isText(v, warden.LabelValueMax) {
			return bad("a label")
		}
	}
	return nil
}

// networkReported reports whether a node's network report is well-formed and within its limits. A
// nil report is valid.
func networkReported(r *api.NetworkReport) bool {
	if len(r.GetIps()) > saidIPsMax || slices.ContainsFunc(r.GetIps(), func(s string) bool { ip, err := netip.ParseAddr(s); return err != nil || !ip.Is4() }) {
		return false
	}
	if len(r.GetKeys()) > tunnelKeysMax || !isText(r.GetTrouble(), warden.LabelValueMax) || !isText(r.GetTunnel(), warden.NameMax) {
		return false
	}
	if len(r.ValidFindings()) < len(r.GetFindings()) {
		return false
	}
	return !slices.ContainsFunc(r.GetKeys(), func(k *api.TunnelKey) bool {
		return len(k.GetPublicKey()) != 32 || k.GetPort() == 0 || k.GetPort() > 1<<16-1
	})
}

// isText reports whether s has at most bytesMax bytes and no control characters.
func isText(s string, bytesMax int) bool { return warden.CheckText("", s, bytesMax) == nil }

// news filters the node's reports, and truncates the rest to their limits. It keeps a report only
// if the report adds something to both the store and this session's earlier reports. A node sends
// all its states again in each session, and these repeats must not be written to the log. Reports
// about another node's tasks or about unknown tasks are dropped.
func (s *session) news(reports []*api.TaskReport) (news []*api.TaskReport) {
	if len(reports) == 0 {
		return nil
	}
	v := s.d.cfg.Store.View()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed = 0
	for _, r := range reports {
		state, task := r.GetStatus().GetState(), v.Task(r.GetTaskId())
		of := task.GetNodeId()
		// Only another node's task is a violation. An honest node may still report a task that was
		// deleted.
		if of != "" && of != s.peer.NodeID {
			err := warden.Errorf(warden.CodeDenied, "taking a report", "task %s belongs to another node", r.GetTaskId())
			s.d.cfg.Refused(s.peer.NodeID, err)
			if !s.warned.report {
				s.d.cfg.Logger.Warn("ignored report of node", "node_id", s.peer.NodeID, "error", err)
				s.warned.report = true
			}
			continue
		}
		r = withOwnServers(withExposed(r, task, s.told[r.GetTaskId()]), task)
		if !reportable(state) || of == "" || !isNews(r.GetStatus(), task.GetStatus(), s.told[r.GetTaskId()].GetStatus()) {
			continue
		}
		r = cutReport(r)
		r.TaskId = task.GetId() // Reuse the store's string, so that told keeps no second copy.
		r.Status.Refreshes = min(r.Status.Refreshes, task.GetRefreshes())
		r.Status.ImageCommand = imageCommand(task.GetStatus(), s.told[r.GetTaskId()].GetStatus(), r.Status)
		was := s.told[r.GetTaskId()]
		// The state is unchanged, so only a detail such as readiness has changed. Limit how often
		// that is stored.
		if state == was.GetStatus().GetState() && r.Status.Refreshes <= was.GetStatus().GetRefreshes() {
			if s.flips[r.GetTaskId()]++; s.flips[r.GetTaskId()] > flipsMax {
				s.told[r.GetTaskId()] = r
				continue // repeat will send the latest status.
			}
		}
		s.told[r.GetTaskId()] = r
		news = append(news, r)
	}
	return news
}

// isNews reports whether the status s adds anything to the known statuses, which are ordered from
// oldest to newest. A later state is news. For a starting or running task, so are newer secrets and
// a change of readiness, health, error, silent servers, silent or exposed ports, or the reports on
// reloading, pulling and IPv6. For an accepted task, so is a change of the missing volume.
func isNews(s *api.TaskStatus, known ...*api.TaskStatus) bool {
	var last *api.TaskStatus
	for _, k := range known {
		if k.GetState() >= last.GetState() {
			last = k
		}
	}
	if s.GetState() == last.GetState() {
		if s.GetState() == api.TaskState_TASK_ACCEPTED {
			return s.GetMissingVolume() != last.GetMissingVolume()
		}
		runs := s.GetState() == api.TaskState_TASK_RUNNING || s.GetState() == api.TaskState_TASK_STARTING
		return runs && (s.GetReady() != last.GetReady() || s.GetError() != last.GetError() || s.GetHealth() != last.GetHealth() || !samePorts(s.GetSilent(), last.GetSilent()) ||
			!samePorts(s.GetExposed(), last.GetExposed()) || s.GetRefreshes() > last.GetRefreshes() ||
			!slices.Equal(s.GetSilentServers(), last.GetSilentServers()) || !proto.Equal(s.CutReloading(), last.CutReloading()) ||
			!proto.Equal(s.CutPull(), last.CutPull()) || !proto.Equal(cutIPv6(s), cutIPv6(last)))
	}
	return s.GetState() > last.GetState()
}

// repeat queues the reports again that the store does not show yet, because the leader that
// received a report may have failed before committing it.
func (s *session) repeat() {
	v := s.d.cfg.Store.View()
	s.mu.Lock()
	defer s.mu.Unlock()
	if clear(s.flips); s.confirmed == v.Index() {
		return
	}
	s.confirmed = v.Index()
	for id, report := range s.told {
		switch task := v.Task(id); {
		case task == nil, task.GetStatus().GetState().Ended():
			delete(s.told, id)
		case isNews(report.GetStatus(), task.GetStatus()):
			s.d.reports.add(s.peer.NodeID, report)
			s.confirmed = 0
		}
	}
}
