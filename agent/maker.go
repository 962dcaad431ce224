package agent

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// A maker is a job whose task writes the next values of secrets to warden.NextDir. The node reads
// the values before it reports the task as complete. It keeps them in memory until a manager has
// stored them and tells the task to stop.

// nextLost is the error of a maker's task that an earlier daemon has started.
const nextLost = "the node's daemon has restarted, so the values in " + warden.NextDir + " are lost"

// making is the state of a maker's task. It is guarded by Agent.mu.
type making struct {
	deadline time.Time // when the node kills the task; zero for other tasks
	// values is nil unless the task is complete and the node has its values.
	values map[string]sensitive.Bytes
	expiry *time.Timer // wipes values
	// problem is what a complete task has written to warden.ProblemFile.
	problem string
}

// newMaking returns the state of a task that has just arrived. record is nil for an adopted task.
func newMaking(record *api.Task) (m making) {
	if makes := record.GetSpec().GetMakes(); makes != nil {
		m.deadline = time.Now().Add(makes.Timeout())
	}
	return m
}

// makerLostItsFolder reports whether e is a maker's task whose folder has gone with an earlier
// daemon.
func makerLostItsFolder(e executor.Task) bool {
	maker, ok := e.(executor.Maker)
	return ok && maker.LostNext()
}

func (m *making) wipe() {
	if m.expiry != nil {
		m.expiry.Stop()
	}
	wipeValues(m.values)
	m.values, m.expiry = nil, nil
}

func wipeValues(values map[string]sensitive.Bytes) {
	for _, value := range values {
		value.Wipe()
	}
}

// wipeMade wipes the values that makers have left. The caller holds mu.
func (a *Agent) wipeMade() {
	for _, t := range a.tasks {
		t.making.wipe()
	}
}

// addNext asks for warden.NextDir in the spec of a maker's task.
func (a *Agent) addNext(spec *executor.Spec, record *api.Task) error {
	if spec.Makes = record.GetSpec().GetMakes() != nil; !spec.Makes {
		return nil
	}
	if a.cfg.Guard != nil {
		return invalid("a guarded node runs no job that makes secrets")
	}
	if len(spec.Env) < warden.EnvMax-1 { // Leave room for the variable of the task's identity.
		spec.Env = append(slices.Clip(spec.Env), warden.ProblemVariable+"="+warden.NextDir+"/"+warden.ProblemFile)
	}
	values := record.GetSpec().Values(0)
	values.Program = spec.Program // A placeholder may have changed the target of a mount.
	return taskspec.CheckNextDir(values)
}

// limitMaker kills a maker's task at its deadline, whatever its grace period is, and needs no
// manager for that. The caller calls end when the task or ctx has ended.
func (t *task) limitMaker(ctx context.Context) (end func()) {
	t.a.mu.Lock()
	deadline, spec := t.making.deadline, t.record.GetSpec()
	t.a.mu.Unlock()
	if deadline.IsZero() || t.ended() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	due := make(chan struct{})
	timer := time.AfterFunc(time.Until(deadline), func() { close(due) })
	settled := onClose(ctx, due, func() {
		t.timeOut(spec)
		if executor.Await(ctx, t.begun) == nil && t.exec != nil {
			t.insist(ctx, "killing task", func() error { return t.exec.Stop(ctx, 0) })
		}
	})
	return func() {
		timer.Stop()
		cancel()
		settled()
		if maker, ok := t.exec.(executor.Maker); ok && t.ended() {
			maker.DropNext()
		}
	}
}

// takeMade reads the values of a maker's task that has exited with code 0. It does nothing for
// another task.
func (t *task) takeMade() error {
	t.a.mu.Lock()
	// An adopted task has no folder. Either the node has already given that task up, or an earlier
	// daemon has reported the task's end.
	makes, skip := t.record.GetSpec().GetMakes(), t.making.deadline.IsZero() || t.failure != ""
	t.a.mu.Unlock()
	if skip {
		return nil
	}
	maker, ok := t.exec.(executor.Maker)
	if !ok {
		return warden.Errorf(warden.CodeUnsupported, "", "the node's executor gives tasks no %s", warden.NextDir)
	}
	files := filesOf(makes)
	written, err := maker.TakeNext(append(files, warden.ProblemFile))
	if err != nil {
		return err
	}
	values := map[string]sensitive.Bytes{}
	for i, name := range makes.GetSecrets() {
		if value, ok := written[files[i]]; ok {
			values[name] = value
		}
	}
	problem := problemIn(written, files)
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if t.stopping {
		wipeValues(values)
		return nil
	}
	t.making.values, t.making.problem = values, problem
	t.making.expiry = time.AfterFunc(makes.Timeout(), func() {
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		t.making.wipe()
	})
	return nil
}

// takeProblem returns the problem that a maker's failed task has reported, with a colon before it.
// It returns "" if there is none, or if the task is not a maker's.
func (t *task) takeProblem() string {
	t.a.mu.Lock()
	makes := t.record.GetSpec().GetMakes()
	t.a.mu.Unlock()
	maker, ok := t.exec.(executor.Maker)
	if makes == nil || !ok {
		return ""
	}
	written, _ := maker.TakeNext([]string{warden.ProblemFile}) // The task has failed in any case.
	defer wipeValues(written)
	if problem := problemIn(written, filesOf(makes)); problem != "" {
		return ": " + problem
	}
	return ""
}

// problemIn returns the report among a task's files, unless a secret has the report's file name.
func problemIn(written map[string]sensitive.Bytes, secretFiles []string) (problem string) {
	if report, ok := written[warden.ProblemFile]; ok && !slices.Contains(secretFiles, warden.ProblemFile) {
		_ = report.Use(func(b []byte) error { // fails only after a wipe
			problem = api.ProblemText(string(b))
			return nil
		})
		report.Wipe()
	}
	return problem
}

// filesOf returns the file names of the secrets that a maker makes, in their order.
func filesOf(makes *api.Making) (files []string) {
	for _, name := range makes.GetSecrets() {
		files = append(files, makes.File(name))
	}
	return files
}

// Collect returns the values of a maker's complete task, sorted by name.
func (s *session) Collect(_ context.Context, req *api.CollectRequest) (*api.CollectReply, error) {
	s.a.mu.Lock()
	defer s.a.mu.Unlock()
	t := s.a.tasks[req.GetTaskId()]
	if t == nil || t.making.values == nil || t.status.GetState() != api.TaskState_TASK_COMPLETE {
		return nil, warden.Errorf(warden.CodeNotFound, "", "the node does not have the values of the task")
	}
	reply := &api.CollectReply{Problem: t.making.problem}
	for _, name := range slices.Sorted(maps.Keys(t.making.values)) {
		if err := t.making.values[name].Use(func(b []byte) error {
			reply.Values = append(reply.Values, &api.MadeValue{Name: name, Data: bytes.Clone(b)})
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return reply, nil
}
