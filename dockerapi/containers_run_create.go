package dockerapi

import (
	"net/http"
	"strings"

	dockercontainer "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/servicespec"
)

// createContainer makes the stopped service of a new container. It answers 404 only for a missing
// image, because clients then try to pull the image.
func createContainer(r *request) error {
	var posted dockerspec.PostedContainer
	if err := r.decode(&posted); err != nil {
		return err
	}
	name := strings.TrimPrefix(r.query("name"), "/")
	op := strings.TrimSpace("creating container " + warden.Clip(name))
	spec, warnings, err := r.containerSpec(op, name, &posted)
	if err != nil {
		return specError(err)
	}
	reply, err := r.Control.CreateService(r.ctx, &api.CreateServiceRequest{Spec: spec})
	switch err = api.FromError(err); {
	case err == nil:
		return r.reply(http.StatusCreated, dockercontainer.CreateResponse{ID: reply.Id, Warnings: append([]string{}, plainTexts(warnings, reply.Warnings)...)})
	case r.taken(api.Kind_KIND_SERVICE, spec.Name, err):
		return r.errNameInUse(spec.Name)
	}
	// ParseContainer has refused a request without a Config.
	return specError(r.withServiceZoneHint(err, posted.Labels, spec))
}

// containerSpec returns the complete spec of a new container, and warnings.
func (r *request) containerSpec(op, name string, posted *dockerspec.PostedContainer) (*api.ServiceSpec, []string, error) {
	opt, err := r.containerOptions()
	if err != nil {
		return nil, nil, err
	}
	request, refused := posted.Request()
	spec, found := dockerspec.ParseContainer(name, request, opt)
	found = append(found, refused...)
	if err := r.refuseSettings(found, op, name, spec, opt.Options); err != nil {
		return nil, nil, err
	}
	if spec.Name == "" {
		spec.Name = servicespec.ChooseName(spec.Task, warden.NewID())
	}
	cluster := clusterOf{r}
	spec, reasons, err := servicespec.Complete(r.ctx, spec, servicespec.Options{Images: presentOnly{pulledFirst{cluster}}, Nodes: cluster})
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	warnings := append(found.Warnings(), r.zoneWarnings(opt.Options, "container "+spec.Name, posted.Labels, dockerspec.ZoneLabel)...)
	for _, reason := range reasons {
		// A container has one node, so there are no nodes that could run different versions.
		if reason.Class != servicespec.WarnNoDigest {
			warnings = append(warnings, reason.Text)
		}
	}
	return spec, append(warnings, r.loginWarnings(spec.Task)...), nil
}

// errNameInUse returns Docker's error for a name that a container or a service has.
func (r *request) errNameInUse(name string) error {
	line, _ := r.peek(api.Kind_KIND_SERVICE, name)
	other := line.GetObject().GetService()
	if other.GetSpec().GetRun() == nil {
		return dockerError(http.StatusConflict, "Conflict. The container name \"/%s\" is already in use by service %q. Containers and services share their names, so choose another name.", name, other.GetId())
	}
	return dockerError(http.StatusConflict, "Conflict. The container name \"/%s\" is already in use by container %q. You have to remove (or rename) that container to be able to reuse that name.", name, other.GetId())
}
