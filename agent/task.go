package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/guard/ledger"
	"warden/identity/keeper"
	"warden/internal/chans"
	"warden/internal/running/lease"
	"warden/internal/running/reads"
	"warden/taskspec"
)

// Bounds of the backoff with which insist retries operations such as stopping and wiping a task.
const (
	wipeBackoffMin = 500 * time.Millisecond
	wipeBackoffMax = 30 * time.Second
)

// task is a task on this node. At most one goroutine at a time drives it, in live.
type task struct {
	a      *Agent
	id     string
	wanted context.Context // ends when the task must stop
	unwant context.CancelFunc
	stop   <-chan struct{} // the Done channel of wanted
	drop   chan struct{}   // closed when the task must stop and be wiped
	ill    chan struct{}   // closed when the task becomes unhealthy
	news   chan struct{}   // signals a change of the record; capacity 1
	// exec is nil until the task has started. live writes it under Agent.mu and may read it without
	// the lock. All other readers hold Agent.mu.
	exec executor.Task

	callers chan *client // unbuffered; read while the program waits for a client
	// begun is closed when the task has started, or has ended without a program. exec does not
	// change afterwards.
	begun chan struct{}
	// exited is closed when the program has ended, after exit and waitError are set.
	exited              chan struct{}
	exit                executor.Exit
	waitError           error
	beginOnce, exitOnce sync.Once // close begun and exited

	reads *reads.Task // its lock is taken after Agent.mu

	inputEnded atomic.Bool // a client has ended the program's input; see onlyInput
	unresumed  bool        // resumeIdentity has failed; followIdentity tries again

	// The fields below are guarded by Agent.mu.
	record             *api.Task       // nil for an adopted task until a manager assigns it
	signed             ledger.Binding  // on a guarded node, what the started task runs
	opened             []byte          // the hashes of the values that spec last opened
	status             *api.TaskStatus // replaced, never modified
	stopping, dropping bool            // whether stop and drop are closed
	grace              time.Duration
	living             bool // whether a goroutine is running live
	// settled is true once the manager has named all tasks of this node since this task arrived.
	settled   bool
	attached  bool           // the task is connected to the network, or is being connected
	plane     uint64         // value of Agent.planes when the task was attached
	listening *api.TaskReady // the network's last report on the task's ports, or nil
	// refreshes is the Refreshes counter of the record whose secrets and configs the task has.
	refreshes   uint32
	startFollow func() // set by followLater until follow has started
	stale       string // why the task lacks the versions that its record names
	health      executor.Health
	isIll       bool // whether ill is closed
	cut         *Cut // the cut because of which the task was told to stop, or nil

	clients  int  // attached clients to which the executor may still write
	released bool // the program has waited for a client, and is about to run
	signals  signals
	exposed  []*api.HostPort // the ports that the image declares, if the record asks for them

	identity  *keeper.Task   // nil if the task has no identity or has ended
	anonymous bool           // an earlier daemon started the task without an identity
	unread    *api.Reloading // what the watch of the identity's files has found
	unrenewed string         // why the task lacks the newest SVID, bundle or company certificate

	limit   *time.Timer // calls timeOut; nil unless limitJob has found a limit
	failure string      // the task's error, if the node has given the task up

	claimed bool         // the exclusive task has passed claimFolders
	lease   *lease.Lease // nil until the first renewal, or if the task has no lease

	making making
	reload reload
	pull   pull

	silentServers []string        // the servers of network shares that do not answer
	egressChecked *api.TaskPolicy // the latest policy that those shares were checked against
	egressRefusal string          // the task's error, if it was stopped for a forbidden share
}

// order tells the task to stop. If drop is true, the task is also wiped and removed. The caller
// holds Agent.mu.
func (t *task) order(drop bool) {
	if !t.stopping {
		t.stopping = true
		t.unwant()
		t.making.wipe()
		if t.limit != nil {
			t.limit.Stop()
		}
		t.wantIdentity()
	}
	if drop && !t.dropping {
		t.dropping = true
		close(t.drop)
	}
}

// told reports whether the task has been told to stop.
func (t *task) told() bool { return chans.IsClosed(t.stop) }

// live drives the task from its current state to its end, and wipes it once it is dropped. It
// returns when the task is removed or ctx ends. If ctx ends, the task stays as it is (invariant
// I7), and live may be called again.
func (t *task) live(ctx context.Context) {
	endLimit, isAdopted := t.limitMaker(ctx), t.exec != nil
	if !t.ended() && !isAdopted {
		// The start runs in its own goroutine, so that its large stack is freed when it ends.
		var starting sync.WaitGroup
		starting.Go(func() { t.begin(ctx) })
		starting.Wait()
	}
	if t.ended() || t.exec != nil {
		t.beginOnce.Do(func() { close(t.begun) })
	}
	if !t.ended() && t.exec != nil {
		t.attend(ctx, isAdopted)
	}
	endLimit()
	t.dropIdentity()
	if t.ended() {
		t.closeReadAPI()
		t.detach(ctx)
	}
	select {
	case <-t.drop:
	case <-ctx.Done():
		return
	}
	if t.a.logs.Release(ctx, t.id); t.exec != nil && ctx.Err() == nil {
		t.insist(ctx, "wiping task", func() error { return t.exec.Remove(ctx) })
	}
	if ctx.Err() == nil {
		t.a.forget(t)
	}
}

// begin starts the task, unless it is told to stop first.
func (t *task) begin(ctx context.Context) {
	if t.told() {
		t.stoppedUnstarted()
		return
	}
	if !t.awaitVolumes(ctx) {
		if t.told() {
			t.stoppedUnstarted()
		}
		return
	}
	t.set(api.TaskState_TASK_ACCEPTED, "accepted", "")
	if !t.awaitIdentity(ctx) {
		return
	}
	select {
	case t.a.starts <- struct{}{}:
	case <-t.stop:
		t.stoppedUnstarted()
		return
	case <-ctx.Done():
		return
	}
	yield := sync.OnceFunc(func() { <-t.a.starts })
	defer yield()
	t.set(api.TaskState_TASK_PREPARING, "preparing", "")
	started, err := t.start(ctx, yield)
	switch {
	case err == nil:
		health := healthOf(started)
		_ = t.readExposed(ctx, started) // task.expose retries after an error
		t.a.mu.Lock()
		t.exec, t.health = started, health
		t.a.logs.Add(t.record, started)
		if t.attached && t.plane != t.a.planes {
			t.a.attachAgain(t)
		}
		t.retell()
		t.a.mu.Unlock()
		// As in Docker, a task with a health check counts as running only once it is healthy. See
		// feel.
		if health.State == executor.HealthUnchecked {
			t.set(api.TaskState_TASK_RUNNING, "running", "")
		}
	// The daemon is stopping, and the failed start left nothing behind. The next daemon starts the
	// task, or reports it as lost if the manager has already seen the state "starting".
	case ctx.Err() != nil:
	case t.told():
		t.set(api.TaskState_TASK_SHUTDOWN, "stopped while it was started", "")
	case errors.Is(err, executor.ErrInterrupted) && !t.runsOnce():
		t.interrupted(executor.Exit{Error: err.Error()})
	case warden.CodeOf(err) == warden.CodeInvalid, warden.CodeOf(err) == warden.CodeTooLarge:
		t.setExit(api.TaskState_TASK_REJECTED, "rejected", err.Error(), refusedExit(err))
	default:
		t.set(api.TaskState_TASK_FAILED, "could not be started", err.Error())
	}
}

// shareTurn is how long a task with a network share counts towards startsMax. A task that takes
// longer may be waiting for a server, and must not keep other tasks from starting.
const shareTurn = time.Second

// start starts the task in the executor, and cancels the start if the task is told to stop. It
// wipes its copies of the secrets before it returns. start calls yield before it waits for a
// client, so that other tasks can start meanwhile.
func (t *task) start(life context.Context, yield func()) (executor.Task, error) {
	t.a.mu.Lock()
	record := t.record
	// The spec is built under the lock, because the next assignment set may remove the secret
	// versions that this record names.
	spec, err := t.spec(record)
	if err == nil {
		err = t.checkSigned(record)
	}
	policy := t.a.taskPolicy.For(record.GetServiceName())
	zone := &api.Zone{HostNetworkForbidden: t.a.hostForbidden, TaskPolicy: t.a.taskPolicy}
	t.refreshes = record.GetRefreshes()
	t.a.mu.Unlock()
	defer wipe(spec)
	if err := policy.Check(record.GetSpec(), nil); err != nil {
		return nil, warden.Recode(warden.CodeInvalid, "", err)
	}
	if err := t.checkNetwork(record, zone); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	spec.Container = policy.Values().Grant(spec.Container)
	if slices.ContainsFunc(spec.Mounts, taskspec.Mount.IsShare) {
		spec.Egress = policy.EgressList()
	}
	for i := range spec.Mounts {
		m := &spec.Mounts[i]
		*m = m.Effective()
		m.Allowed, m.Cluster, m.Zone, m.Node = policy.GetBindMounts(), t.a.cfg.ClusterID, record.GetSpec().GetZone(), t.a.cfg.NodeID
		m.MayPropagate = policy.GetPropagationAllowed()
		if m.IsHostSys() && policy.GetHostSysAllowed() {
			m.Allowed = append(slices.Clip(m.Allowed), m.Source)
		}
		if t.a.cfg.Guard != nil { // A charter names no cluster, so the volumes belong to none.
			m.Cluster, m.Service, m.Literal = guardedCluster, record.ServiceName, m.Source == record.Spec.Mounts[i].Source
		}
	}
	if err := t.openReadAPI(&spec, record, policy); err != nil {
		return nil, err
	}
	if err := t.a.addNext(&spec, record); err != nil {
		return nil, err
	}
	wipeKey, err := t.addIdentity(&spec, record)
	if err != nil {
		return nil, err
	}
	defer wipeKey()
	if record.GetSpec().OwnNetwork() {
		spec.Connect = t.connect
	}
	if record.GetAwaitClient() {
		spec.Attach = func(ctx context.Context, a executor.Attacher) error {
			yield()
			err := t.awaitClient(ctx, life, a, record.GetSpec().GetContainer().GetStdin())
			t.a.mu.Lock()
			defer t.a.mu.Unlock()
			t.released = true
			return err
		}
	}
	t.set(api.TaskState_TASK_STARTING, "starting", "")
	ctx, cancel := t.untilStop(life)
	defer cancel()
	if slices.ContainsFunc(spec.Mounts, taskspec.Mount.IsShare) {
		defer time.AfterFunc(shareTurn, yield).Stop()
	}
	return t.a.cfg.Executor.Start(ctx, spec)
}

// untilStop returns a context that also ends when the task is told to stop.
func (t *task) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	forget := context.AfterFunc(t.wanted, cancel)
	return ctx, func() { forget(); cancel() }
}

// onClose calls f in a goroutine when c is closed, unless ctx ends first. The returned function
// waits for that goroutine to end.
func onClose(ctx context.Context, c <-chan struct{}, f func()) (settled func()) {
	done := make(chan struct{})
	go func() { // ends with ctx at the latest
		defer close(done)
		select {
		case <-c:
			f()
		case <-ctx.Done():
		}
	}()
	return func() { <-done }
}

// attend waits until the running task ends. It stops the task if the task is told to stop or
// becomes unhealthy.
func (t *task) attend(ctx context.Context, isAdopted bool) {
	var beside sync.WaitGroup
	defer beside.Wait()
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	t.reloadLater(waitCtx, &beside)
	// Most tasks need none of these goroutines, but the needs of an adopted task are not known yet.
	t.a.mu.Lock()
	spec, hasIdentity := t.record.GetSpec(), t.identity != nil
	t.a.mu.Unlock()
	if isAdopted || hasIdentity {
		beside.Go(func() { t.followIdentity(waitCtx) }) // ends with waitCtx at the latest
		beside.Go(func() { t.followReads(waitCtx) })    // ends with waitCtx at the latest
	}
	if isAdopted || len(spec.ShareServers()) > 0 {
		beside.Go(func() { t.followNetShares(waitCtx) }) // ends with waitCtx at the latest
	}
	if isAdopted || spec.GetContainer().GetReportExposed() {
		beside.Go(func() { t.expose(waitCtx) }) // ends with waitCtx at the latest
	}
	defer t.followLater(waitCtx, &beside)()
	defer t.allowPulls(waitCtx, &beside)()
	beside.Go(func() { t.check(waitCtx) }) // ends with waitCtx, or when the task is unhealthy
	over := make(chan struct{})            // closed after the variable end is set
	var end struct {
		exit executor.Exit
		err  error
	}
	go func() { // ends with waitCtx, or with the task
		defer close(over)
		end.exit, end.err = t.exec.Wait(waitCtx)
		if end.err == nil || waitCtx.Err() == nil {
			t.exitOnce.Do(func() {
				t.exit, t.waitError = end.exit, end.err
				close(t.exited)
			})
		}
	}()
	isIll, hadEnded := false, false
	select {
	case <-over:
		if ctx.Err() != nil && end.err != nil {
			return
		}
		t.awaitTails(ctx)
		t.finish(end.exit, end.err)
		return
	case <-t.stop:
		hadEnded = t.hadEnded()
	case <-t.ill:
		isIll = true
	case <-ctx.Done():
		<-over
		return
	}
	t.drain(ctx, over)
	t.insist(ctx, "stopping task", func() error { return t.exec.Stop(ctx, t.patience()) })
	<-over
	if ctx.Err() != nil && end.err != nil {
		return
	}
	t.awaitTails(ctx)
	if isIll && !end.exit.Interrupted { // a task that the host is stopping may fail its checks
		t.setExit(api.TaskState_TASK_FAILED, "failed", t.illness(), end.exit)
		return
	}
	if hadEnded || isIll {
		t.finish(end.exit, end.err)
		return
	}
	t.setExit(api.TaskState_TASK_SHUTDOWN, "stopped", "", end.exit)
}

// finish sets the final state of a task that ended without an order from a manager.
func (t *task) finish(exit executor.Exit, err error) {
	after := t.afterSignal(exit)
	if killed := t.a.cfg.Killed; killed != nil {
		exit.Error = cmp.Or(killed(t.id), exit.Error)
	}
	switch {
	case err != nil:
		t.set(api.TaskState_TASK_FAILED, "lost", err.Error())
	case t.endedByCut(exit):
		t.setExit(api.TaskState_TASK_SHUTDOWN, "stopped", "", exit)
	case exit.Interrupted && !t.stoppedByOperator():
		t.interrupted(exit)
	case exit.Error != "":
		t.setExit(api.TaskState_TASK_FAILED, "failed", exit.Error, exit)
	case endedForMemory(exit) && !t.killedByOperator():
		t.setExit(api.TaskState_TASK_FAILED, "failed", memoryKill, exit)
	case exit.Signal != "":
		t.setExit(api.TaskState_TASK_FAILED, "failed", "ended by "+exit.Signal+after, exit)
	case exit.Code != 0:
		t.setExit(api.TaskState_TASK_FAILED, "failed", fmt.Sprintf("exit code %d%s%s", exit.Code, after, t.takeProblem()), exit)
	default:
		if err := t.takeMade(); err != nil {
			t.setExit(api.TaskState_TASK_FAILED, "failed", err.Error(), exit)
			return
		}
		t.setExit(api.TaskState_TASK_COMPLETE, "complete"+after, "", exit)
	}
}

// insist retries f with backoff until it succeeds or ctx ends.
func (t *task) insist(ctx context.Context, what string, f func() error) {
	for backoff := wipeBackoffMin; ; backoff = min(2*backoff, wipeBackoffMax) {
		err := f()
		if err == nil || ctx.Err() != nil {
			return
		}
		t.a.cfg.Logger.Error("failed while "+what, "task_id", t.id, "error", err)
		if !warden.Sleep(ctx, backoff) {
			return
		}
	}
}

func (t *task) ended() bool {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return t.status.GetState().Ended()
}

func (t *task) patience() time.Duration {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return t.grace
}

// set advances the task to the state and notifies all watchers. It ignores a state that is not
// later than the current one.
func (t *task) set(state api.TaskState, message, problem string) {
	t.setExit(state, message, problem, executor.Exit{})
}

func (t *task) setExit(state api.TaskState, message, problem string, exit executor.Exit) {
	at := exit.At
	if at.IsZero() {
		at = time.Now()
	}
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if state <= t.status.GetState() {
		return
	}
	switch {
	case state.Ended() && t.failure != "":
		state, message, problem = api.TaskState_TASK_FAILED, "failed", t.failure
	case state == api.TaskState_TASK_SHUTDOWN && t.egressRefusal != "":
		state, message, problem = api.TaskState_TASK_FAILED, "failed", t.egressRefusal
	case state == api.TaskState_TASK_RUNNING:
		problem = t.problem()
	case state == api.TaskState_TASK_SHUTDOWN && t.cut != nil:
		problem = t.cut.reason()
	}
	t.status = &api.TaskStatus{State: state, Message: reportable(message), Error: reportable(problem), ExitCode: int32(exit.Code), TimeNs: at.UnixNano(), Refreshes: t.refreshes,
		Ready: t.serves() && state == api.TaskState_TASK_RUNNING, Health: api.Health(t.health.State), Exposed: t.exposed}
	if state == api.TaskState_TASK_RUNNING {
		t.status.Silent, t.status.SilentServers, t.status.Pull = t.listening.GetSilent(), t.silentServers, t.pull.result
		t.status.Ipv6 = t.listening.GetIpv6()
	}
	t.status.ImageCommand, t.status.Reloading = imageCommand(t.exec), t.reloading(state)
	t.status.OutOfMemory = problem == memoryKill
	t.status.LeaseEnded = exit.Error == executor.LeaseEnded
	t.a.tell(t)
	if state.Ended() {
		t.a.wake()
	}
	t.a.cfg.Logger.LogAttrs(context.Background(), slog.LevelInfo, "task changed state",
		slog.String("task_id", t.id), slog.String("state", state.Word()), slog.String("error", t.status.GetError()))
}

// spec builds the executor's spec for the task. The spec holds copies of the secrets and configs,
// which the caller must wipe. The caller holds Agent.mu. spec returns CodeInvalid if this node
// lacks a secret, config or address that the task needs, or if a placeholder gives an invalid
// result. It returns CodeTooLarge if the files or a result exceed their limit.
func (t *task) spec(record *api.Task) (executor.Spec, error) {
	s := record.GetSpec()
	t.opened = nil
	values, err := taskspec.Expand(s.Values(0), record.Facts())
	if err == nil {
		err = cmp.Or(taskspec.CheckSecretEnv(values), taskspec.CheckShares(values))
	}
	if err != nil {
		return executor.Spec{}, err
	}
	spec := executor.Spec{TaskID: record.GetId(), ServiceName: record.GetServiceName(), Program: values.Program}
	spec.ServiceID, spec.NodeID, spec.TaskName = record.GetServiceId(), t.a.cfg.NodeID, record.Facts().TaskName()
	spec.StopGrace, spec.Lease = graceOf(record), t.lease
	if s.OwnNetwork() && spec.Container.NamesNode() {
		if _, err := netip.ParseAddr(t.a.nodeAddress); err != nil {
			return spec, invalid("it needs the address of its node for %s, and the manager has sent none", taskspec.HostGateway)
		}
		spec.Container.Hosts = spec.Container.HostsOn(t.a.nodeAddress)
	}
	addSlotName(&spec.Program, record)
	if spec.Secrets, err = t.files(s.GetSecrets(), "secret", taskspec.SecretFileMode, warden.TaskSecretsMax); err == nil {
		spec.Configs, err = t.files(s.GetConfigs(), "config", taskspec.ConfigFileMode, warden.TaskConfigsMax)
	}
	if err == nil {
		err = expandFiles(&spec, record)
	}
	spec.Login = t.a.login(record.GetLogin())
	return spec, err
}

// files returns copies of the secrets or configs that refs name. On an error it also returns the
// copies made so far, so that the caller can wipe them.
func (t *task) files(refs []*api.SecretReference, noun string, mode uint32, bytesMax int) (files []executor.SecretFile, err error) {
	total := 0
	for _, ref := range refs {
		data, held := t.a.secrets.copy(versionID(ref.GetSecretId(), ref.GetVersion()))
		if !held {
			return files, invalid("this node has not received version %d of %s %q", ref.GetVersion(), noun, ref.GetSecretName())
		}
		if t.a.cfg.Guard != nil {
			if data, err = t.open(noun == "config", ref, data); err != nil {
				return files, err
			}
		}
		files = append(files, executor.SecretFile{Target: ref.GetTarget(), UID: ref.GetUid(), GID: ref.GetGid(), Mode: cmp.Or(ref.GetMode(), mode),
			Data: data, Signal: signalFor(ref.GetOnChange(), ref.GetSignal()), Env: ref.GetEnv()})
		if total += data.Len(); total > bytesMax {
			return files, tooLarge("the sum of the task's %ss", noun)
		}
	}
	return files, nil
}

func wipe(spec executor.Spec) {
	for _, f := range slices.Concat(spec.Secrets, spec.Configs) {
		f.Data.Wipe()
	}
	spec.Login.Password.Wipe()
}

// graceOf returns the task's grace period for stopping. An adopted task that no manager has
// assigned has no record, and keeps the grace period with which it was started.
func graceOf(record *api.Task) time.Duration {
	if record == nil {
		return executor.OwnGrace
	}
	if ns := record.GetSpec().GetStopGraceNs(); ns > 0 {
		return time.Duration(ns)
	}
	return warden.StopGraceDefault
}
