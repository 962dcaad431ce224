package agent_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"warden"
	"warden/api"
	"warden/executor"
)

// pullingExecutor hands each pull to the test, and returns what the test answers.
type pullingExecutor struct {
	*fakeExecutor
	pulls chan askedPull
}

type askedPull struct {
	ctx    context.Context
	image  string
	answer chan error
}

func (e pullingExecutor) Pull(ctx context.Context, spec executor.Spec) error {
	p := askedPull{ctx, spec.Image, make(chan error)}
	e.pulls <- p
	select {
	case err := <-p.answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// puller is a guarded node with one running task. Its charter also has an order with signedImage.
type puller struct {
	*guarded
	task  *api.Task
	pulls chan askedPull
}

func newPuller(t *testing.T) *puller {
	p := &puller{guarded: newGuarded(t), pulls: make(chan askedPull, 8)}
	p.executor = pullingExecutor{p.exec, p.pulls}
	p.restart()
	spec := p.Spec("web", "true")
	p.Order(spec)
	p.task = taskOf(spec)
	next := api.Clone(spec)
	next.Task.Image = signedImage
	p.Order(next)
	p.sendCharter()
	p.want(p.task, "")
	return p
}

var signedImage = "registry.example/web@sha256:" + strings.Repeat("2", 64)

func (p *puller) ask(next *api.NextImage) {
	p.task.NextImage, p.task.Status = next, &api.TaskStatus{State: api.TaskState_TASK_RUNNING}
	p.must(p.send(&api.AssignmentSet{PutTasks: []*api.Task{p.task}}))
	synctest.Wait()
}

// result waits for the answer to an update's request, and returns its error.
func (p *puller) result(update uint64) string {
	status := p.await(p.task, func(s *api.TaskStatus) bool { return s.GetPull().GetUpdateIndex() == update })
	if status.State != api.TaskState_TASK_RUNNING || status.Error != "" {
		p.host.t.Errorf("after a pull, the task has the status %v, want that it runs", status)
	}
	return status.GetPull().GetError()
}

func TestANodePullsTheNextImage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPuller(t)
		p.ask(&api.NextImage{Image: signedImage, UpdateIndex: 1})
		first := <-p.pulls
		p.ask(&api.NextImage{Image: signedImage, UpdateIndex: 2})
		if first.image != signedImage || first.ctx.Err() != nil || len(p.pulls) > 0 {
			t.Fatalf("a further update has disturbed the pull of %s", first.image)
		}
		first.answer <- warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "no answer"), "start the registry")
		if got := p.result(2); got != "no answer: start the registry" {
			t.Errorf("the pull has the error %q, want the executor's error and its hint", got)
		}

		p.ask(&api.NextImage{Image: signedImage, UpdateIndex: 2, AskedNs: 1})
		(<-p.pulls).answer <- nil
		p.await(p.task, func(s *api.TaskStatus) bool { return s.GetPull() != nil && s.Pull.Error == "" })

		p.restart() // The next daemon does not know that the pull has ended.
		p.ask(p.task.NextImage)
		again := <-p.pulls
		p.ask(nil)
		if again.ctx.Err() == nil {
			t.Error("the pull goes on after the request is withdrawn")
		}
	})
}

func TestAStopEndsThePull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPuller(t)
		p.ask(&api.NextImage{Image: signedImage, UpdateIndex: 1})
		pull := <-p.pulls
		p.task.DesiredState = api.TaskState_TASK_SHUTDOWN
		p.ask(p.task.NextImage)
		if status := p.await(p.task, ended); pull.ctx.Err() == nil || status.Pull != nil {
			t.Errorf("the stopped task has the status %v, and its pull has the error %v", status, pull.ctx.Err())
		}
	})
}

func TestAGuardedNodePullsOnlySignedImages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPuller(t)
		p.ask(&api.NextImage{Image: "registry.example/other:1", UpdateIndex: 1})
		if got := p.result(1); !strings.Contains(got, "no signed order of service web") || len(p.pulls) > 0 {
			t.Errorf("the pull has the error %q after %d attempts, want a refusal and no attempt", got, len(p.pulls))
		}
	})
}
