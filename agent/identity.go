package agent

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/identity/keeper"
	"warden/internal/keys/firstfiles"
	"warden/taskspec"
)

// socketVariable tells SPIFFE's clients where the Workload API is.
const socketVariable = "SPIFFE_ENDPOINT_SOCKET="

// clockPatience is how long a new task waits for the clocks to agree. If the leader's clock is the
// wrong one, another manager takes over within that time.
const clockPatience = 10 * time.Second

// WorkloadAPI serves the SPIFFE Workload API on the sockets of tasks. Package identity/workloadapi
// implements and describes it.
type WorkloadAPI interface {
	Serve(taskID string, listener *os.File, files executor.IdentityFiles)
	Update(ctx context.Context, taskID string, files executor.IdentityFiles) error
	Drop(taskID string)
	Close()
}

// onlyFiles is a WorkloadAPI that closes each socket.
type onlyFiles struct{}

func (onlyFiles) Serve(_ string, listener *os.File, _ executor.IdentityFiles)  { listener.Close() }
func (onlyFiles) Update(context.Context, string, executor.IdentityFiles) error { return nil }
func (onlyFiles) Drop(string)                                                  {}
func (onlyFiles) Close()                                                       {}

// Identify takes SVIDs and the trust bundle, and returns the keys that need an SVID.
func (s *session) Identify(_ context.Context, req *api.IdentifyRequest) (*api.IdentifyReply, error) {
	s.a.mu.Lock()
	current := s.a.session == s && s.assigned.Complete
	s.a.mu.Unlock()
	if !current {
		return nil, warden.Errorf(warden.CodeUnavailable, "taking the identities of tasks", "this session has not delivered the node's tasks")
	}
	return s.a.identities.Identify(req, time.Now())
}

// wantIdentity tells the keeper whether the task needs SVIDs. It runs before the assignment set is
// acknowledged, so that the manager's next call of Identify finds the task. The caller holds
// Agent.mu.
func (t *task) wantIdentity() {
	asks := t.record.GetSpec().GetIdentity() != nil && !t.anonymous && !t.stopping && !t.status.GetState().Ended()
	if asks && t.identity == nil {
		t.identity = t.a.identities.Add(t.id, t.exec != nil)
	}
	if t.identity != nil {
		t.identity.WantTokens(t.record.GetSpec().GetIdentity().GetAudiences())
		t.identity.Want(asks)
	}
}

// awaitIdentity waits for the first SVID and tokens of a task that asks for them. It returns false
// if the task is told to stop, if ctx ends, or if a wrong clock or a withdrawn audience has made
// the task fail. Another node may then run a replacement.
func (t *task) awaitIdentity(ctx context.Context) bool {
	id := t.keptIdentity()
	if id == nil {
		return true
	}
	t.set(api.TaskState_TASK_PREPARING, "preparing its identity", "")
	for began, logged, patience := time.Now(), false, time.After(clockPatience); ; {
		switch ready, trouble := id.State(); {
		case ready:
			return true
		case warden.CodeOf(trouble) == warden.CodeClock && time.Since(began) >= clockPatience:
			t.set(api.TaskState_TASK_FAILED, "could not be started", "the task cannot get a certificate: "+trouble.Error())
			return false
		// The manager's list of allowed audiences may be older than the task, so the task fails
		// only after clockPatience here too.
		case warden.CodeOf(trouble) == warden.CodeWrongZone && time.Since(began) >= clockPatience:
			t.set(api.TaskState_TASK_FAILED, "could not be started", reportable(trouble.Error()))
			return false
		case trouble != nil && !logged:
			logged = true
			t.a.cfg.Logger.Warn("task waits for its SVID", "task_id", t.id, "error", trouble)
		}
		select {
		case <-id.News():
		case <-patience:
		case <-t.stop:
			t.stoppedUnstarted()
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// addIdentity adds the identity to the spec of a task that has its first SVID. The caller calls
// wipe after the start.
func (t *task) addIdentity(spec *executor.Spec, record *api.Task) (wipe func(), err error) {
	asked, id := record.GetSpec().GetIdentity(), t.keptIdentity()
	if asked == nil {
		return func() {}, nil
	} else if id == nil {
		return nil, invalid("this node has not received the task's SVID")
	}
	values := record.GetSpec().Values(0)
	values.Program = spec.Program // A placeholder may have changed the target of a mount.
	if err := cmp.Or(taskspec.CheckIdentity(record.GetServiceName(), values), taskspec.CheckAudiences(asked.Audiences)); err != nil {
		return nil, err
	}
	var files executor.IdentityFiles
	spec.Identity = &executor.Identity{UID: asked.Uid, GID: asked.Gid, Mode: cmp.Or(asked.Mode, taskspec.SecretFileMode),
		Files: func() executor.IdentityFiles {
			files.Key.Wipe()
			files = id.First()
			files.Watch = t.reads.Watch
			return files
		},
		Serve: func(listener *os.File) { t.a.cfg.WorkloadAPI.Serve(t.id, listener, files) }}
	if !slices.ContainsFunc(spec.Env, func(e string) bool { return strings.HasPrefix(e, socketVariable) }) {
		spec.Env = append(slices.Clip(spec.Env), socketVariable+"unix://"+warden.IdentitySocket)
	}
	return func() { files.Key.Wipe() }, nil
}

// resumeIdentities takes over the identities of the adopted tasks. It needs no manager, and ends
// before the first session, so that a restart of the daemon renews no SVID.
func (a *Agent) resumeIdentities(ctx context.Context) (adopted []*task) {
	a.mu.Lock()
	adopted = slices.DeleteFunc(slices.Collect(maps.Values(a.tasks)), func(t *task) bool { return t.exec == nil })
	a.mu.Unlock()
	for _, t := range adopted {
		t.unresumed = t.resumeIdentity(ctx) != nil // followIdentity tries again, and logs the error
		t.resumeCommand(ctx)
		t.resumeReads(ctx)
	}
	return adopted
}

// ServeIdentities serves the Workload API to the running tasks until ctx ends. It kills the makers
// of an earlier daemon, and leaves other tasks alone. A locked manager calls it in place of Run.
func (a *Agent) ServeIdentities(ctx context.Context) error {
	if err := a.adopt(ctx); err != nil {
		return err
	}
	defer a.cfg.WorkloadAPI.Close()
	var served sync.WaitGroup
	for _, t := range a.resumeIdentities(ctx) {
		if makerLostItsFolder(t.exec) {
			served.Go(func() { _ = t.exec.Stop(ctx, 0) }) // ends with the task or with ctx
		}
		if t.keptIdentity() != nil {
			served.Go(func() { // ends with the task or with ctx
				runs, cancel := context.WithCancel(ctx)
				go func() { _, _ = t.exec.Wait(ctx); cancel() }() // ends with the task or with ctx
				t.followReads(runs)
				<-runs.Done()
				t.dropIdentity()
			})
		}
	}
	served.Wait()
	return nil
}

// resumeIdentity reads the files of an adopted task, and serves the task's socket again.
func (t *task) resumeIdentity(ctx context.Context) error {
	holder, ok := t.exec.(executor.Identified)
	if !ok {
		return nil
	}
	files, listener, err := holder.ResumeIdentity(ctx)
	if warden.CodeOf(err) == warden.CodeNotFound {
		t.a.mu.Lock()
		t.anonymous = true
		t.a.mu.Unlock()
		t.dropIdentity()
		return nil
	} else if err != nil {
		return err
	}
	defer files.Key.Wipe()
	t.a.cfg.WorkloadAPI.Serve(t.id, listener, files)
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if t.identity == nil {
		t.identity = t.a.identities.Add(t.id, true)
	}
	return t.identity.Resume(files)
}

// followIdentity gives the running task each new SVID and bundle, until ctx ends. A task that is
// stopping still gets new bundles.
func (t *task) followIdentity(ctx context.Context) {
	holder, ok := t.exec.(executor.Identified)
	for ok {
		t.insist(ctx, "giving a task its new SVID or trust bundle", func() error { return t.renewIdentity(ctx, holder) })
		id := t.keptIdentity()
		if id == nil {
			return
		}
		select {
		case <-id.News():
		case <-ctx.Done():
			return
		}
	}
}

// renewIdentity gives the task its newest files, and puts any trouble into the task's status. It
// returns the errors that a retry may mend.
func (t *task) renewIdentity(ctx context.Context, holder executor.Identified) error {
	var err, trouble, companyTrouble error
	if t.unresumed {
		err = t.resumeIdentity(ctx)
		t.unresumed = err != nil
	}
	if id := t.keptIdentity(); id != nil {
		err = cmp.Or(err, id.Deliver(func(files executor.IdentityFiles) error {
			// Both calls run, so that trouble with the socket does not hold up the files.
			return cmp.Or(t.a.cfg.WorkloadAPI.Update(ctx, t.id, files), t.giveFiles(ctx, holder, id, files))
		}))
		_, trouble = id.State()
		companyTrouble = id.CompanyTrouble()
	}
	text := ""
	if trouble = cmp.Or(err, trouble); trouble != nil && ctx.Err() == nil {
		text = reportable("its identity is not renewed: " + trouble.Error())
	} else if companyTrouble != nil {
		text = reportable(companyTrouble.Error())
	}
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if text != t.unrenewed {
		t.unrenewed = text
		t.retell()
	}
	return err
}

// giveFiles puts the files into the task, and tells its program in the way that the spec names.
func (t *task) giveFiles(ctx context.Context, holder executor.Identified, id *keeper.Task, files executor.IdentityFiles) error {
	t.a.mu.Lock()
	spec := t.record.GetSpec()
	t.a.mu.Unlock()
	onChange := spec.IdentityOnChange()
	files.Watch, files.Again = t.reads.Watch, firstfiles.MustRead(spec) && t.reads.Unsure()
	if err := holder.RenewIdentity(ctx, files, signalFor(onChange, spec.GetIdentity().GetSignal())); err != nil {
		return err
	}
	switch version := t.reads.Published(); onChange {
	case api.OnChange_ON_CHANGE_UNSPECIFIED:
		t.leave(version, files.SVID)
	case api.OnChange_ON_CHANGE_SIGNAL:
		t.reads.Signalled(version)
	case api.OnChange_ON_CHANGE_COMMAND:
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		t.reload.version = version
		id.AwaitLoad()
		t.reload.wake()
	}
	return nil
}

// dropIdentity wipes this daemon's copies of the task's key, closes the task's socket, and ends the
// watch of its files.
func (t *task) dropIdentity() {
	t.reads.Close()
	t.a.mu.Lock()
	id := t.identity
	t.identity = nil
	t.a.mu.Unlock()
	if id != nil {
		id.Drop()
		t.a.cfg.WorkloadAPI.Drop(t.id)
	}
}

func (t *task) keptIdentity() *keeper.Task {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	return t.identity
}
