package agent

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/guard"
	"warden/taskspec"
)

// In an update, the node pulls the image of a task's successor while the task still runs. Each
// request (api.NextImage) gets one attempt, and the leader decides about further ones. A pull does
// not count towards startsMax, so it never delays the start of another image.

// pull is the state of a task's request for the next image. It is guarded by Agent.mu.
type pull struct {
	// start runs an attempt in a goroutine. It is nil unless attend is watching the task.
	start  func(attempt func(context.Context)) context.CancelFunc
	cancel context.CancelFunc // ends the present attempt; nil if there is none
	asked  *api.NextImage
	result *api.PullResult // replaced, never modified
}

// allowPulls lets attempts run in wg until ctx ends or the task is told to stop. After forbid, no
// further attempt starts.
func (t *task) allowPulls(ctx context.Context, wg *sync.WaitGroup) (forbid func()) {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	t.pull.start = func(attempt func(context.Context)) context.CancelFunc {
		ctx, cancel := t.untilStop(ctx)
		wg.Go(func() { attempt(ctx) }) // ends with ctx at the latest
		return cancel
	}
	t.wantNextImage()
	return func() {
		t.a.mu.Lock()
		defer t.a.mu.Unlock()
		t.pull.end()
		t.pull = pull{}
	}
}

// end ends the present attempt, if there is one.
func (p *pull) end() {
	if p.cancel != nil {
		p.cancel()
		p.cancel = nil
	}
}

// wantNextImage starts or ends an attempt if the request in the task's record has changed. The
// caller holds Agent.mu.
func (t *task) wantNextImage() {
	p, asked := &t.pull, t.record.GetNextImage()
	if p.start == nil || proto.Equal(asked, p.asked) {
		return
	}
	// If the service changes again but needs the same image and login, the download goes on.
	sameDownload := asked.GetImage() == p.asked.GetImage() && proto.Equal(asked.GetLogin(), p.asked.GetLogin())
	if !sameDownload {
		p.end()
	}
	p.asked = asked
	if asked != nil && p.cancel == nil {
		p.cancel = p.start(t.pullNextImage)
	}
	// The status keeps the last failure while the same update tries again.
	if asked.GetUpdateIndex() != p.result.GetUpdateIndex() {
		p.result = nil
		t.retell()
	}
}

// pullNextImage makes one attempt, and reports its result unless ctx has ended.
func (t *task) pullNextImage(ctx context.Context) {
	t.a.mu.Lock()
	if ctx.Err() != nil { // The request may be gone.
		t.a.mu.Unlock()
		return
	}
	spec := executor.Spec{TaskID: t.id, Login: t.a.login(t.pull.asked.GetLogin())}
	spec.Image, spec.Container.Edition = t.pull.asked.GetImage(), t.record.GetSpec().GetEdition()
	err := t.checkNextImage(spec.Image)
	t.a.mu.Unlock()
	defer wipe(spec)

	if puller, able := t.a.cfg.Executor.(executor.Puller); able && err == nil {
		err = puller.Pull(ctx, spec)
	}

	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	t.pull.end()
	result := &api.PullResult{UpdateIndex: t.pull.asked.GetUpdateIndex()}
	if err != nil {
		result.Error = reportable(withHint(err))
	}
	t.pull.result = result
	t.retell()
	t.a.cfg.Logger.Info("tried to pull the next image", "task_id", t.id, "image", warden.Clip(spec.Image), "error", result.Error)
}

// checkNextImage refuses an image that no task of the service could start with on this node. On a
// guarded node, a signed order of the service must name the image. The caller holds Agent.mu.
func (t *task) checkNextImage(image string) error {
	service, has := t.record.GetServiceName(), t.record.GetSpec()
	next := api.Shallow(cmp.Or(has, &api.TaskSpec{}))
	next.Image = image
	if err := taskspec.Check(next.Values(0)); err != nil {
		return err
	}
	if ledger := t.a.cfg.Guard; ledger != nil {
		namesImage := func(o *guard.Order) bool { return o.Spec.GetTask().GetImage() == image }
		if !slices.ContainsFunc(ledger.Charter().Orders(service), namesImage) {
			err := invalid("no signed order of service %s has the image %s", service, warden.Clip(image))
			t.a.refuse(err, "task_id", t.id)
			return err
		}
	}
	return t.a.taskPolicy.For(service).Check(next, has)
}

// withHint returns the text of an error, followed by its hint.
func withHint(err error) string {
	if hint := warden.HintOf(err); hint != "" {
		return err.Error() + ": " + hint
	}
	return err.Error()
}
