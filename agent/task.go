package agent

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/taskspec"
)

// Back-off of stopping and wiping a task, which is tried until it works.
const (
	wipeBackoffMin = 500 * time.Millisecond
	wipeBackoffMax = 30 * time.Second
)

// task is one that this node has. Its life is one goroutine at a time (live).
type task struct {
	a    *Agent
	id   string
	stop chan struct{} // closed: it has to end
	drop chan struct{} // closed: it has to end, and all of it has to go
	ill  chan struct{} // closed: it is unhealthy
	news chan struct{} // capacity 1: the record has changed
	exec executor.Task // nil until it was started; written by live under Agent.mu, read by live, and under Agent.mu elsewhere

	// The fields below are guarded by Agent.mu.
	record             *api.Task       // as assigned; nil for one that was adopted and not named yet
	status             *api.TaskStatus // replaced, never changed
	stopping, dropping bool            // the channels above are closed
	grace              time.Duration
	living             bool           // a goroutine runs live
	settled            bool           // since it came, the manager has named all tasks of this node
	attached           bool           // it was, or is being, connected to the network
	plane              uint64         // Agent.planes when it was
	listening          *api.TaskReady // what the network last said about its ports; nil: the network has never named it
	refreshes          uint32         // of the record whose versions of secrets and configs it has
	stale              string         // why it does not have those of its record yet
	health             executor.Health
	isIll              bool // ill is closed
	cut                *Cut // it was told to end for this
}

// order makes the task end, and go where drop is set. Called with Agent.mu held.
func (t *task) order(drop bool) {
	if !t.stopping {
		t.stopping = true
		close(t.stop)
	}
	if drop && !t.dropping {
		t.dropping = true
		close(t.drop)
	}
}

// told reports whether the task has to end.
func (t *task) told() bool {
	select {
	case <-t.stop:
		return true
	default:
		return false
	}
}

// live takes the task from where it is to its end and, when it is dropped, wipes it. It returns when the task is gone, or
// with ctx: then the task stays as it is (I7), and live may be called again.
func (t *task) live(ctx context.Context) {
	if !t.ended() && t.exec == nil {
		t.begin(ctx)
	}
	if !t.ended() && t.exec != nil {
		t.attend(ctx)
	}
	if t.ended() {
		t.detach(ctx)
	}
	select {
	case <-t.drop:
	case <-ctx.Done():
		return
	}
	if t.exec != nil {
		t.insist(ctx, "wiping task", func() error { return t.exec.Remove(ctx) })
	}
	if ctx.Err() == nil {
		t.a.forget(t)
	}
}

// begin starts the task, unless it is told to stop first.
func (t *task) begin(ctx context.Context) {
	if t.told() {
		t.set(api.TaskState_TASK_SHUTDOWN, "stopped before it was started", "")
		return
	}
	if !t.awaitVolumes(ctx) {
		if t.told() {
			t.set(api.TaskState_TASK_SHUTDOWN, "stopped before it was started", "")
		}
		return
	}
	t.set(api.TaskState_TASK_ACCEPTED, "accepted", "")
	select {
	case t.a.starts <- struct{}{}:
	case <-t.stop:
		t.set(api.TaskState_TASK_SHUTDOWN, "stopped before it was started", "")
		return
	case <-ctx.Done():
		return
	}
	defer func() { <-t.a.starts }()
	t.set(api.TaskState_TASK_PREPARING, "preparing", "")
	started, err := t.start(ctx)
	switch {
	case err == nil:
		health := healthOf(started)
		t.a.mu.Lock()
		t.exec, t.health = started, health
		if t.attached && t.plane != t.a.planes {
			t.a.attachAgain(t)
		}
		t.retell()
		t.a.mu.Unlock()
		if health.State == executor.HealthUnchecked { // else it runs once it is healthy, as in Docker: see feel
			t.set(api.TaskState_TASK_RUNNING, "running", "")
		}
	case ctx.Err() != nil: // nothing is left of it; the next daemon starts it, or says that it is lost where "starting" was reported
	case t.told():
		t.set(api.TaskState_TASK_SHUTDOWN, "stopped while it was started", "")
	case warden.CodeOf(err) == warden.CodeInvalid, warden.CodeOf(err) == warden.CodeTooLarge:
		t.set(api.TaskState_TASK_REJECTED, "rejected", err.Error())
	default:
		t.set(api.TaskState_TASK_FAILED, "could not be started", err.Error())
	}
}

// start has the executor start the task, unless it is told to stop meanwhile. No copy of a secret is left when it returns.
func (t *task) start(ctx context.Context) (executor.Task, error) {
	t.a.mu.Lock()
	record, policy := t.record, t.a.taskPolicy
	spec, err := t.spec(record) // with the lock held: the next record may come without the versions that this one names
	t.refreshes = record.GetRefreshes()
	t.a.mu.Unlock()
	defer wipe(spec)
	if err := policy.Check(record.GetSpec(), nil); err != nil {
		return nil, warden.Recode(warden.CodeInvalid, "", err)
	}
	if err := t.checkNetwork(record); err != nil {
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	for i := range spec.Mounts {
		m := &spec.Mounts[i]
		m.Allowed, m.Cluster, m.Zone, m.Node = policy.GetBindMounts(), t.a.cfg.ClusterID, record.GetSpec().GetZone(), t.a.cfg.NodeID
	}
	if record.GetSpec().OwnNetwork() {
		spec.Connect = t.connect
	}
	t.set(api.TaskState_TASK_STARTING, "starting", "")
	ctx, cancel := context.WithCancel(ctx)
	settled := onClose(ctx, t.stop, cancel)
	defer settled()
	defer cancel()
	return t.a.cfg.Executor.Start(ctx, spec)
}

// onClose calls f when c is closed, unless ctx ends first; the function it returns waits for that to be settled.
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

// attend waits for the running task's end and brings it about when it is ordered.
func (t *task) attend(ctx context.Context) {
	var beside sync.WaitGroup
	defer beside.Wait()
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	beside.Go(func() { t.follow(waitCtx) }) // ends with waitCtx
	beside.Go(func() { t.check(waitCtx) })  // … or when the task is ill
	over := make(chan struct{})             // closed after end was set
	var end struct {
		exit executor.Exit
		err  error
	}
	go func() { // ends with waitCtx, or with the task
		defer close(over)
		end.exit, end.err = t.exec.Wait(waitCtx)
	}()
	isIll, hadEnded := false, false
	select {
	case <-over:
		if ctx.Err() != nil && end.err != nil {
			return
		}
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
	if isIll {
		t.setExit(api.TaskState_TASK_FAILED, "failed", t.illness(), end.exit)
		return
	}
	if hadEnded {
		t.finish(end.exit, end.err)
		return
	}
	t.setExit(api.TaskState_TASK_SHUTDOWN, "stopped", "", end.exit)
}

// finish sets the state of a task that ended without being told to by a manager.
func (t *task) finish(exit executor.Exit, err error) {
	switch {
	case err != nil:
		t.set(api.TaskState_TASK_FAILED, "lost", err.Error())
	case t.endedByCut(exit):
		t.setExit(api.TaskState_TASK_SHUTDOWN, "stopped", "", exit)
	case exit.Error != "":
		t.setExit(api.TaskState_TASK_FAILED, "failed", exit.Error, exit)
	case exit.OutOfMemory && (exit.Signal != "" || exit.Code != 0):
		t.setExit(api.TaskState_TASK_FAILED, "failed", "it reached its memory limit, and the kernel killed a process", exit)
	case exit.Signal != "":
		t.setExit(api.TaskState_TASK_FAILED, "failed", "ended by "+exit.Signal, exit)
	case exit.Code != 0:
		t.setExit(api.TaskState_TASK_FAILED, "failed", fmt.Sprintf("exit code %d", exit.Code), exit)
	default:
		t.setExit(api.TaskState_TASK_COMPLETE, "complete", "", exit)
	}
}

// insist calls f until it works or ctx ends.
func (t *task) insist(ctx context.Context, what string, f func() error) {
	for backoff := wipeBackoffMin; ; backoff = min(2*backoff, wipeBackoffMax) {
		err := f()
		if err == nil || ctx.Err() != nil {
			return
		}
		t.a.cfg.Logger.Error("failed at "+what, "task_id", t.id, "error", err)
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

// set moves the task forward to the state and tells all watchers; a state that is not forward is ignored.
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
	case state == api.TaskState_TASK_RUNNING:
		problem = t.problem()
	case state == api.TaskState_TASK_SHUTDOWN && t.cut != nil:
		problem = t.cut.reason()
	}
	t.status = &api.TaskStatus{State: state, Message: reportable(message), Error: reportable(problem), ExitCode: int32(exit.Code), TimeNs: at.UnixNano(), Refreshes: t.refreshes,
		Ready: t.serves() && state == api.TaskState_TASK_RUNNING, Health: api.Health(t.health.State)}
	if state == api.TaskState_TASK_RUNNING {
		t.status.Silent = t.listening.GetSilent()
	}
	t.a.tell(t)
	if state.Ended() {
		t.a.wake()
	}
	t.a.cfg.Logger.Info("task changed state", "task_id", t.id, "state", state.Word(), "error", t.status.GetError())
}

// spec returns what the executor needs, with copies of the secrets and configs that are the caller's to wipe. Errors: CodeInvalid
// where the task needs one that this node was not given; CodeTooLarge.
func (t *task) spec(record *api.Task) (executor.Spec, error) {
	s := record.GetSpec()
	spec := executor.Spec{TaskID: record.GetId(), ServiceName: record.GetServiceName(), Program: s.Values(0).Program}
	spec.StopGrace = graceOf(record)
	if s.OwnNetwork() && spec.Container.NamesNode() {
		if _, err := netip.ParseAddr(t.a.nodeAddress); err != nil {
			return spec, invalid("it needs the address of its node for %s, and the manager has sent none", taskspec.HostGateway)
		}
		spec.Container.Hosts = spec.Container.HostsOn(t.a.nodeAddress)
	}
	for i := range spec.Mounts {
		m := &spec.Mounts[i]
		if m.Type == taskspec.MountVolume {
			m.Source = taskspec.VolumeName(m.Source, record.GetServiceName(), record.GetSlot())
		}
	}
	var err error
	if spec.Secrets, err = t.files(s.GetSecrets(), "secret", modeDefault, warden.TaskSecretsMax); err == nil {
		spec.Configs, err = t.files(s.GetConfigs(), "config", configModeDefault, warden.TaskConfigsMax)
	}
	spec.Login = t.a.login(record.GetLogin())
	return spec, err
}

// files returns what the references mean, as far as there was no error.
func (t *task) files(refs []*api.SecretReference, noun string, mode uint32, bytesMax int) (files []executor.SecretFile, err error) {
	total := 0
	for _, ref := range refs {
		data, held := t.a.secrets.copy(versionID(ref.GetSecretId(), ref.GetVersion()))
		if !held {
			return files, invalid("this node has not received version %d of %s %q", ref.GetVersion(), noun, ref.GetSecretName())
		}
		files = append(files, executor.SecretFile{Target: ref.GetTarget(), UID: ref.GetUid(), GID: ref.GetGid(), Mode: cmp.Or(ref.GetMode(), mode), Data: data, Signal: ref.GetSignal()})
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

// graceOf returns how long the task may take to stop. One that a former daemon has started and no manager has named takes its own time.
func graceOf(record *api.Task) time.Duration {
	if record == nil {
		return executor.OwnGrace
	}
	if ns := record.GetSpec().GetStopGraceNs(); ns > 0 {
		return time.Duration(ns)
	}
	return warden.StopGraceDefault
}
