package tasks

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/policy"
	"warden/store"
)

// logStreamsMax bounds how many tasks one call reads at once.
const logStreamsMax = 256

// Timing of logs.
const (
	// The backoff before an interrupted log is requested again. It starts short, because a node
	// also reconnects when it gets a new leaf.
	logRetryMin = 100 * time.Millisecond
	logRetryMax = 2 * time.Second
	// A call that does not follow waits this long for a node that was connected a moment ago.
	logReconnectFor = 15 * time.Second
	logLostFor      = 4 * time.Second // a node is reported after being unreachable for this long
	// logAskFor is the longest that a request to an unreachable node can take. A request that
	// lasted longer must have had a session.
	logAskFor = 30 * time.Second
	// If a service can give up on tasks, an ended task without a replacement after logRestFor is
	// taken to be final.
	logRestFor = 3 * time.Second
	logIdleFor = 2 * time.Second       // delay before reporting why no task runs
	logLookGap = 50 * time.Millisecond // minimum time between scans of the tasks
)

const readingLogs = "reading logs"

// Logs streams the logs of tasks and services from their nodes, ordered by timestamp. An unreadable
// log is reported in a chunk with Notice set. If no log can be read, Logs returns an error.
// Following a service includes its new tasks, and ends when the service is removed or its tasks
// have ended for good, or at r.UntilNs.
func Logs(ctx context.Context, s *core.Call, r *api.ControlLogsRequest, send func(*api.LogChunk) error) error {
	if tail := r.GetResume().GetTail(); min(r.Tail, tail) < -1 || max(r.Tail, tail) > warden.TailLogMax {
		return warden.Errorf(warden.CodeInvalid, readingLogs, "the number of lines is -1 for all, or 0 to %d", warden.TailLogMax)
	}
	begun := time.Now()
	if r.Follow && r.UntilNs != 0 && r.UntilNs < begun.UnixNano() {
		r = api.Clone(r)
		r.Follow = false
	}
	v := s.Seen()
	chosen, err := choose(v, r.References)
	// The object may have just been created through another manager.
	if warden.CodeOf(err) == warden.CodeNotFound {
		if fresh, freshErr := s.Fresh(ctx); freshErr == nil {
			v = fresh
			chosen, err = choose(v, r.References)
		}
	}
	if err != nil {
		return err
	}
	if err := beforeLogs(ctx, s, v, chosen); err != nil {
		return warden.Wrap(readingLogs, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	l := &logCall{s: s, r: r, begun: begun, chosen: chosen, merge: newMerge(r.Follow), told: map[string]bool{}}
	l.states = sync.OnceValue(func() []*api.NodeState {
		states, _ := s.NodeStates(ctx, s.Seen()) // falls back to local knowledge without a leader
		return states
	})
	defer l.reads.Wait()
	defer cancel()
	if r.Follow {
		l.reads.Go(func() { l.followTasks(ctx) })
	} else if err := l.readTasks(ctx); err != nil {
		return err
	}
	sent := false
	// The caller has disconnected, or its deadline has passed.
	if l.merge.run(ctx, func(c *api.LogChunk) error { sent = true; return send(c) }) != nil {
		cancel()
		return warden.Wrap(readingLogs, ctx.Err())
	}
	return l.outcome(ctx, sent, send)
}

// logChoice holds the IDs of the services and tasks whose logs are read.
type logChoice struct{ services, tasks []string }

// choose resolves references to services and tasks.
func choose(v *store.View, references []string) (c logChoice, err error) {
	if len(references) == 0 || len(references) > lookup.ReferencesMax {
		return c, warden.Errorf(warden.CodeInvalid, readingLogs, "want 1 to %d services or tasks", lookup.ReferencesMax)
	}
	for _, ref := range references {
		service, task, err := lookup.ServiceOrTask(v, ref)
		switch {
		case err != nil:
			return c, warden.Wrap(readingLogs, err)
		case task != "":
			c.tasks = append(c.tasks, task)
		default:
			c.services = append(c.services, service)
		}
	}
	return c, nil
}

// beforeLogs refuses a caller who may not read the chosen logs, and otherwise records the read. The
// record of a task's log also names the service, so that a search for the service finds the record.
func beforeLogs(ctx context.Context, s *core.Call, v *store.View, c logChoice) error {
	var read []*api.AuditObject
	add := func(kind api.Kind, id, name, zone string) {
		if !slices.ContainsFunc(read, func(o *api.AuditObject) bool { return o.Id == id }) {
			read = append(read, &api.AuditObject{Kind: kind, Id: id, Name: name, Zones: []string{zone}})
		}
	}
	for _, id := range c.tasks {
		t := v.Task(id)
		add(api.Kind_KIND_TASK, id, t.Name(), t.GetSpec().GetZone())
	}
	for _, id := range c.services {
		spec := v.Service(id).GetSpec()
		add(api.Kind_KIND_SERVICE, id, spec.GetName(), spec.GetTask().GetZone())
	}
	for _, id := range c.tasks {
		t := v.Task(id)
		add(api.Kind_KIND_SERVICE, t.ServiceId, t.ServiceName, t.GetSpec().GetZone())
	}
	for _, o := range read {
		if err := s.Require(policy.Logs, o.Zones[0]); err != nil {
			return err
		}
	}
	return s.NoteRead(ctx, "read logs", read...)
}

// in returns the chosen tasks and the tasks of the chosen services, newest first.
func (c logChoice) in(v *store.View) []*api.Task {
	found := map[string]*api.Task{}
	for _, id := range c.services {
		for _, t := range v.TasksByService(id) {
			found[t.Id] = t
		}
	}
	for _, id := range c.tasks {
		if t := v.Task(id); t != nil {
			found[id] = t
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b *api.Task) int {
		return cmp.Or(cmp.Compare(b.Meta.CreatedNs, a.Meta.CreatedNs), cmp.Compare(a.Id, b.Id))
	})
}

// logCall is one call of Logs.
type logCall struct {
	s      *core.Call
	r      *api.ControlLogsRequest
	begun  time.Time
	states func() []*api.NodeState // read once, when a node first fails to answer
	chosen logChoice
	merge  *merge
	reads  sync.WaitGroup
	open   atomic.Int32 // logs that are being followed; only followTasks raises it

	mu     sync.Mutex      // guards the fields below
	told   map[string]bool // subjects of the notices sent, to avoid repeats
	failed []failedLog     // unreadable logs, if the call does not follow
	read   int             // logs that were read to their end
}

type failedLog struct {
	task *api.Task
	err  error
}

// tasks returns the chosen tasks whose logs the caller may read, newest first. A service that moves
// has tasks in two zones.
func (l *logCall) tasks(v *store.View) []*api.Task {
	return slices.DeleteFunc(l.chosen.in(v), func(t *api.Task) bool { return !l.s.Holds(policy.Logs, t.GetSpec().GetZone()) })
}

// readTasks starts reading the logs of the existing tasks.
func (l *logCall) readTasks(ctx context.Context) error {
	tasks := slices.DeleteFunc(l.tasks(l.s.Seen()), func(t *api.Task) bool { return t.NodeId == "" })
	if len(tasks) == 0 {
		why := "no task has a node yet"
		if waiting := l.tasks(l.s.Seen()); len(waiting) > 0 && waiting[0].GetStatus().GetMessage() != "" {
			why += ": " + waiting[0].GetStatus().GetMessage()
		}
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, readingLogs, "%s", why),
			"`wardenctl service logs -f` waits for the first one; see `wardenctl service ps`")
	}
	if n := len(tasks) - logStreamsMax; n > 0 {
		l.tell(ctx, tasks[logStreamsMax], fmt.Sprintf("the logs of %d older tasks are left out: one call reads at most %d", n, logStreamsMax))
	}
	for _, t := range tasks[:min(len(tasks), logStreamsMax)] {
		out := l.merge.add()
		l.reads.Go(func() {
			defer out.end()
			done, err := l.s.MayReadLog()
			if err == nil {
				err = l.readTask(ctx, t, newTaskLog(t.Id, l.r, l.begun), out)
				done()
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if err != nil {
				l.failed = append(l.failed, failedLog{t, err})
			} else {
				l.read++
			}
		})
	}
	l.merge.seal()
	return nil
}

// readTask reads the rest of a log that is not followed. It waits for a node that reconnects.
func (l *logCall) readTask(ctx context.Context, t *api.Task, log *taskLog, out *source) error {
	var lost time.Time // when the node stopped answering
	for retry := logRetryMin; ; retry = min(2*retry, logRetryMax/2) {
		before := log.cursor.Lines()
		err := l.relay(ctx, ctx, t, log, out)
		if code := warden.CodeOf(err); code != warden.CodeUnavailable && code != warden.CodeTimeout || ctx.Err() != nil {
			return err
		}
		if lost.IsZero() {
			lost = l.lastHeard(t.NodeId)
		} else if log.cursor.Lines() > before {
			lost = time.Now()
		}
		if time.Since(lost) > logReconnectFor || !warden.Sleep(ctx, retry) {
			return err
		}
	}
}

// lastHeard returns when the outage of an unreachable node began. For a node that is down, that is
// its last contact, and for a removed node it is 1970. For any other node, it is now.
func (l *logCall) lastHeard(nodeID string) time.Time {
	if l.s.Seen().Node(nodeID) == nil {
		return time.Unix(0, 0)
	}
	for _, state := range l.states() {
		if state.NodeId == nodeID && state.Liveness == api.Liveness_LIVENESS_DOWN {
			return time.Unix(0, state.SeenNs)
		}
	}
	return time.Now()
}

// outcome sends notices about the logs that could not be read. If no log could be read, it returns
// an error instead.
func (l *logCall) outcome(ctx context.Context, sent bool, send func(*api.LogChunk) error) error {
	l.mu.Lock()
	failed, read := l.failed, l.read
	l.mu.Unlock()
	slices.SortFunc(failed, func(a, b failedLog) int { return cmp.Compare(a.task.Id, b.task.Id) })
	if !sent && read == 0 && len(failed) > 0 {
		f := failed[0]
		if warden.CodeOf(f.err) == warden.CodeNotFound {
			return warden.Hint(warden.Errorf(warden.CodeNotFound, readingLogs, "%s", l.none(f.task)), "see `wardenctl service ps`")
		}
		return warden.Wrap(readingLogs, f.err)
	}
	for _, f := range failed {
		l.s.Logger.Warn("failed to read the logs of a task", "task_id", f.task.Id, "node_id", f.task.NodeId, "error", f.err)
		if text := l.missing(ctx, f.task, f.err); text != "" {
			if err := send(notice(f.task, text)); err != nil {
				return err
			}
		}
	}
	return nil
}

// none returns a notice that a task has no log, with the likely reason.
func (l *logCall) none(t *api.Task) string {
	text := t.Name() + " has no log on " + l.host(t)
	if why := t.Reason(); why != "" && why != t.GetStatus().GetState().Word() {
		text += ": " + why
	}
	return text
}

// missing returns a notice that explains why a task's log cannot be read. It returns "" if the same
// notice was sent before, or if the task never ran and the call does not follow.
func (l *logCall) missing(ctx context.Context, t *api.Task, err error) string {
	state, code := t.GetStatus().GetState(), warden.CodeOf(err)
	switch {
	case code == warden.CodeNotFound && !l.r.Follow && (state == api.TaskState_TASK_REJECTED || state < api.TaskState_TASK_RUNNING):
		return ""
	case code == warden.CodeNotFound && state == api.TaskState_TASK_ORPHANED:
		if l.once("gone " + t.NodeId) {
			return l.host(t) + " was away for so long that its tasks were replaced: the rest of their logs is lost"
		}
		return ""
	case code == warden.CodeNotFound:
		if text := l.none(t); l.once(text) {
			return text
		}
		return ""
	case code == warden.CodeUnavailable, code == warden.CodeTimeout:
		if l.once("away " + t.NodeId) {
			return l.host(t) + " has been unreachable" + l.since(ctx, t.NodeId, time.Time{}) + ": the logs of its tasks are missing"
		}
		return ""
	}
	return "the log of task " + t.Id + " on " + l.host(t) + " cannot be read: " + err.Error()
}

// notice is a chunk that says what is missing. Clients that don't know notices show it as a line of
// the task's standard error.
func notice(t *api.Task, text string) *api.LogChunk {
	return &api.LogChunk{TaskId: t.GetId(), NodeId: t.GetNodeId(), TimeNs: time.Now().UnixNano(), Stderr: true, Notice: true, Data: []byte(text)}
}

// relay reads the log, resuming after the last line that was read. The context asking bounds the
// request to the node. ctx bounds the delivery of the lines that have arrived.
func (l *logCall) relay(ctx, asking context.Context, t *api.Task, log *taskLog, out *source) error {
	return log.read(func(r *api.LogsRequest, each func(*api.LogChunk) error) error {
		r.Reader = l.s.LogReader()
		return l.s.Cluster.RelayLogs(asking, t.NodeId, r, each)
	}, func(c *api.LogChunk) error {
		c.Notice = false // only this manager may send notices
		return out.put(ctx, c)
	})
}

// host names the task's node.
func (l *logCall) host(t *api.Task) string {
	v := l.s.Seen()
	if n := v.Node(t.NodeId); n != nil {
		return "node " + cmp.Or(n.Hostname, n.Id)
	}
	if !v.SeesAllZones() && v.Tombstone(t.NodeId) == nil {
		return "node " + t.NodeId + ", which has left the zone,"
	}
	return "node " + t.NodeId + ", which was removed,"
}

// since returns " since …" with the time when the node was last heard from, or else with the time
// lost. It returns "" if neither is known.
func (l *logCall) since(ctx context.Context, nodeID string, lost time.Time) string {
	v := l.s.Seen()
	states, _ := l.s.NodeStates(ctx, v) // falls back to local knowledge without a leader
	for _, state := range states {
		if state.NodeId == nodeID && state.SeenNs != 0 && state.Liveness != api.Liveness_LIVENESS_READY {
			lost = time.Unix(0, state.SeenNs)
		}
	}
	if lost.IsZero() {
		return ""
	}
	return " since " + warden.FormatTime(lost)
}

// tell sends a notice.
func (l *logCall) tell(ctx context.Context, t *api.Task, text string) {
	if text == "" {
		return
	}
	out := l.merge.add()
	defer out.end()
	_ = out.put(ctx, notice(t, text)) // fails only when ctx ends
}

// once reports whether this is the first notice on a subject. back resets the subject of an
// unreachable node.
func (l *logCall) once(about string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.told[about]
	l.told[about] = true
	return !known
}

// back records that a node is reachable again, so that its next outage is reported.
func (l *logCall) back(nodeID string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.told, "away "+nodeID)
}

// followTasks follows the log of each current and future chosen task. It returns when no more tasks
// will appear.
func (l *logCall) followTasks(ctx context.Context) {
	defer l.merge.seal()
	w := l.s.Store.Watch(api.Kind_KIND_TASK, api.Kind_KIND_SERVICE)
	defer w.Close()
	begun, known, ended := time.Now(), map[string]bool{}, map[string]time.Time{}
	for first := true; ; first = false {
		v := l.s.Seen()
		tasks, placed := l.tasks(v), false
		there := map[string]bool{}
		for _, t := range tasks {
			there[t.Id] = true
			placed = placed || t.NodeId != ""
			if t.NodeId == "" || known[t.Id] {
				continue
			}
			done, err := l.s.MayReadLog()
			if err != nil {
				if l.once("share") {
					l.tell(ctx, t, err.Error()+": the logs of other tasks are missing until some of these logs end")
				}
				break
			}
			if l.open.Load() >= logStreamsMax {
				done()
				if l.once("room") {
					l.tell(ctx, t, fmt.Sprintf("one call follows at most %d tasks: the logs of other tasks are missing until some of these tasks end",
						logStreamsMax))
				}
				break
			}
			known[t.Id] = true
			l.open.Add(1)
			log := newTaskLog(t.Id, l.r, l.begun)
			if !first {
				log.begins(0)
			}
			out := l.merge.add()
			l.reads.Go(func() {
				defer l.open.Add(-1)
				defer done()
				defer out.end()
				l.followTask(ctx, t, log, out)
			})
		}
		maps.DeleteFunc(known, func(id string, _ bool) bool { return !there[id] })
		now := time.Now()
		if l.over(v, tasks, ended, now) || l.r.UntilNs != 0 && l.r.UntilNs < now.UnixNano() {
			return
		}
		if !placed && len(tasks) > 0 && now.Sub(begun) >= logIdleFor {
			if why := tasks[0].GetStatus().GetMessage(); why != "" && l.once("idle") {
				l.tell(ctx, tasks[0], fmt.Sprintf("no task of %s runs yet: %s", tasks[0].ServiceName, why))
			}
		}
		look, cancel := context.WithTimeout(ctx, time.Second) // wake up to check timeouts
		_, err := w.Next(look)
		timeout := look.Err() != nil
		cancel()
		if ctx.Err() != nil || err != nil && !timeout {
			return
		}
		if !warden.Sleep(ctx, logLookGap) {
			return
		}
	}
}

// over reports whether all followed tasks have ended and no new ones will appear. ended records
// when each task was first seen to have ended.
func (l *logCall) over(v *store.View, tasks []*api.Task, ended map[string]time.Time, now time.Time) bool {
	current := map[string]uint64{}
	for _, t := range tasks {
		if !t.GetStatus().GetState().Ended() {
			return false
		}
		if ended[t.Id].IsZero() {
			ended[t.Id] = now
		}
		s := v.Service(t.ServiceId)
		want := s.GetSpec().GetTask()
		final := s == nil || api.Finished(want, t) || want.GetRestart() == api.RestartCondition_RESTART_NONE ||
			want.GetRestartAttemptsMax() > 0 && now.Sub(ended[t.Id]) >= logRestFor
		if t.DesiredState == api.TaskState_TASK_RUNNING && final && !t.CutOff() {
			current[t.ServiceId]++
		}
	}
	for _, id := range l.chosen.services {
		if s := v.Service(id); s != nil && (current[id] < s.Wanted() || s.Wanted() == 0 && s.Spec.Run == nil) {
			return false
		}
	}
	return true
}

// followTask reads one task's log until the task ends or the time log.until has passed.
func (l *logCall) followTask(ctx context.Context, t *api.Task, log *taskLog, out *source) {
	period, end := context.WithCancel(ctx)
	defer end()
	if log.until != 0 {
		defer time.AfterFunc(time.Until(time.Unix(0, log.until).Add(lateMax)), end).Stop()
	}
	if l.followDuring(ctx, period, t, log, out) || ctx.Err() != nil {
		return
	}
	// Lines from before log.until may not have arrived yet, so the log is read once more.
	if log.follow = false; log.tail == 0 {
		log.begins(l.begun.UnixNano())
	}
	if err := l.readTask(ctx, t, log, out); err != nil && warden.CodeOf(err) != warden.CodeNotFound {
		l.tell(ctx, t, l.missing(ctx, t, err))
	}
}

// followDuring follows a log, and resumes it whenever its node reconnects. It returns true at the
// end of the log, and false when period ends.
func (l *logCall) followDuring(ctx, period context.Context, t *api.Task, log *taskLog, out *source) bool {
	called := time.Now()
	lost, retry := time.Time{}, logRetryMin // lost is when the node stopped answering
	for {
		begun, before := time.Now(), log.cursor.Lines()
		err := l.relay(ctx, period, t, log, out)
		if err == nil || period.Err() != nil {
			return err == nil
		}
		now := l.s.Seen().Task(t.Id)
		if now != nil {
			t = now
		}
		switch code := warden.CodeOf(err); {
		case now != nil && code == warden.CodeNotFound && !now.GetStatus().GetState().Ended():
			// The task is about to start.
			log.begins(0)
			lost, retry = time.Time{}, min(2*retry, logRetryMax/2)
		case now == nil && code == warden.CodeNotFound: // it was removed
			return true
		case now != nil && (code == warden.CodeUnavailable || code == warden.CodeTimeout):
			if log.tail == 0 {
				log.begins(called.UnixNano())
			}
			// In these cases the node was connected until now, so a new outage begins.
			if lost.IsZero() || log.cursor.Lines() != before || time.Since(begun) > logAskFor {
				lost, retry = time.Now(), logRetryMin
				l.back(t.NodeId)
			} else if time.Since(lost) >= logLostFor {
				retry = min(2*retry, logRetryMax)
				if l.once("away " + t.NodeId) {
					l.tell(ctx, t, l.host(t)+" has been unreachable"+l.since(ctx, t.NodeId, lost)+": the logs of its tasks continue when it is back")
				}
			}
		case now != nil && code == warden.CodeLimited:
			if log.tail == 0 {
				log.begins(called.UnixNano())
			}
			lost, retry = time.Time{}, min(2*retry, logRetryMax)
			if l.once("full " + t.NodeId) {
				l.tell(ctx, t, "some logs on "+l.host(t)+" wait until other logs end: "+err.Error())
			}
		default:
			l.s.Logger.Warn("failed to follow the log of a task", "task_id", t.Id, "node_id", t.NodeId, "error", err)
			l.tell(ctx, t, l.missing(ctx, t, err))
			return true
		}
		if !warden.Sleep(period, retry) {
			return false
		}
	}
}
