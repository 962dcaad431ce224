package dockerapi

import (
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// Docker's API has no call for a deploy. `docker stack deploy` updates the secrets and configs,
// lists the stack's services, and then posts each service, all on one connection. The server counts
// the posts that follow such a list as one deploy, so that `wardenctl stack rollback` finds them.

// stackDeploy is the deploy that may be under way on a connection. A connection serves one request
// at a time, so it needs no lock.
type stackDeploy struct {
	stack, id string
	rotated   map[string]bool // the services whose tasks a new secret or config replaces
}

// noteList begins a deploy if the label filters of a list of services name one stack.
func (d *stackDeploy) noteList(labels []string) {
	d.stack = ""
	if len(labels) != 1 {
		return
	}
	if name, found := strings.CutPrefix(labels[0], dockerspec.StackLabel+"="); found {
		d.stack, d.id = name, warden.NewID()
	}
}

func (d *stackDeploy) noteRotation(rotation *api.RotateSecretReply) {
	for _, name := range rotation.GetServices() {
		if d.rotated == nil {
			d.rotated = map[string]bool{}
		}
		if len(d.rotated) < warden.ServicesMax {
			d.rotated[name] = true
		}
	}
}

// markOf returns the mark for a posted service, or nil if the post is not part of a deploy.
func (d *stackDeploy) markOf(spec *api.ServiceSpec) *api.DeployMark {
	if d.stack == "" || spec.Labels[dockerspec.StackLabel] != d.stack {
		return nil
	}
	return &api.DeployMark{Id: d.id}
}

// markRotated marks a posted service whose tasks the deploy has replaced through a secret or
// config. The post itself leaves no mark if the spec is unchanged.
func (r *request) markRotated(id string, spec *api.ServiceSpec) {
	mark := r.deploy.markOf(spec)
	if mark == nil || !r.deploy.rotated[spec.Name] {
		return
	}
	delete(r.deploy.rotated, spec.Name)
	mark.Effect = api.DeployEffect_DEPLOY_EFFECT_UPDATED
	// A missing mark is no reason to fail a deploy that has taken effect.
	_, _ = r.Control.UpdateService(r.ctx, &api.UpdateServiceRequest{Reference: id, Deploy: mark})
}
