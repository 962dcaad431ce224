package dockerapi

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/servicespec"
)

func createService(r *request) error {
	var posted wireSpec
	if err := r.decode(&posted); err != nil {
		return err
	}
	if posted.Name == "" {
		image := cmp.Or(posted.TaskTemplate.ContainerSpec, &swarm.ContainerSpec{}).Image
		posted.Name = servicespec.ChooseName(&api.TaskSpec{Image: image}, warden.NewID())
	}
	spec, warnings, err := r.serviceSpec("creating service "+warden.Clip(posted.Name), &posted, nil)
	if err != nil {
		return err
	}
	reply, err := r.Control.CreateService(r.ctx, &api.CreateServiceRequest{Spec: spec, Deploy: r.deploy.markOf(spec)})
	switch err = api.FromError(err); {
	case err == nil:
		// `docker stack deploy` does not print this reply's warnings, so the kept warnings stay
		// for the next update of a service.
		warnings = plainTexts(r.keptWarnings(), warnings, reply.Warnings)
		return r.reply(http.StatusCreated, swarm.ServiceCreateResponse{ID: reply.Id, Warnings: warnings})
	case r.taken(api.Kind_KIND_SERVICE, spec.Name, err):
		return dockerError(http.StatusConflict, "name conflicts with an existing object: service %s already exists", spec.Name)
	}
	return specError(r.withServiceZoneHint(err, posted.Labels, spec))
}

// withServiceZoneHint says how to choose a zone if a new service was denied in the default zone
// because the request names none.
func (r *request) withServiceZoneHint(err error, labels map[string]string, spec *api.ServiceSpec) error {
	if warden.CodeOf(err) == warden.CodeDenied && r.zone() == "" && labels[dockerspec.ZoneLabel] == "" && spec.Task.Zone == warden.DefaultZone {
		return dockerError(http.StatusForbidden, "%s. To choose another zone, set the label %s or the header %s", withHint(err), dockerspec.ZoneLabel, zoneHeader)
	}
	return err
}

func updateService(r *request) error {
	var posted wireSpec
	if err := r.decode(&posted); err != nil {
		return err
	}
	version, err := r.objectVersion("service")
	if err != nil {
		return err
	}
	// Nodes use the cluster's login for each version of a service, so both sources mean the same.
	if from := r.query("registryAuthFrom"); from != "" && from != "spec" && from != "previous-spec" {
		return dockerError(http.StatusBadRequest, "unsupported registryAuthFrom value '%s'", warden.Clip(from))
	}
	line, err := r.find(api.Kind_KIND_SERVICE, r.id())
	if err != nil {
		return err
	}
	current := line.GetObject().GetService()
	var warnings []string
	switch option := r.query("rollback"); option {
	case "", "none":
		warnings, err = r.replaceSpec(current, version, &posted)
	case "previous":
		warnings, err = r.rollBack(current, version)
	default:
		return dockerError(http.StatusBadRequest, "unrecognized rollback option %s", warden.Clip(option))
	}
	if err != nil {
		return specError(api.FromError(err))
	}
	warnings = append(plainTexts(r.takeWarnings()), warnings...)
	return r.reply(http.StatusOK, swarm.ServiceUpdateResponse{Warnings: warnings})
}

// replaceSpec gives the service the posted spec. Only changes of the spec raise the version of a
// service, so the progress of an update never puts a client out of sequence.
func (r *request) replaceSpec(current *api.Service, version uint64, posted *wireSpec) (warnings []string, err error) {
	name := current.GetSpec().GetName()
	switch posted.Name = cmp.Or(posted.Name, name); {
	case posted.Name != name:
		return nil, dockerError(http.StatusNotImplemented, "renaming services is not supported")
	case postedMode(posted.Mode) != current.GetSpec().GetMode().Word():
		return nil, dockerError(http.StatusNotImplemented, "service mode change is not allowed")
	case version != current.GetMeta().GetVersion():
		return nil, errOutOfSequence
	// The docker command would wait forever for the one replica to run.
	case current.GetSpec().GetRun().GetStopped():
		return nil, dockerError(http.StatusConflict, "service %[1]s is a container that is stopped; run `docker start %[1]s`, or change its settings with `wardenctl service update %[1]s`", name)
	}
	// A spec that was read has the label, unless its zone is the default or the caller's own. Any
	// other spec comes from a file, and its environment must not reach a zone that was not meant.
	if zone := current.GetSpec().GetTask().GetZone(); r.zone() != "" && r.zone() != zone && zone != warden.DefaultZone && posted.Labels[dockerspec.ZoneLabel] == "" {
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongZone, "updating service "+name, "the header %s names zone %s, but the service is in zone %s", zoneHeader, warden.Clip(r.zone()), zone),
			"set the label "+dockerspec.ZoneLabel+"="+zone+" to keep the service there, or set that label to another zone to move the service")
	}
	doubts, err := r.checkAuthor(current, posted)
	if err != nil {
		return nil, err
	}
	spec, warnings, err := r.serviceSpec("updating service "+name, posted, current)
	if err != nil {
		return nil, err
	}
	reply, err := r.Control.UpdateService(r.ctx,
		&api.UpdateServiceRequest{Reference: current.GetId(), Version: version, Spec: spec, NoteRepost: true, Deploy: r.deploy.markOf(spec)})
	if err == nil {
		r.markRotated(current.GetId(), spec)
	}
	if err == nil && current.GetCounts().GetRestarts() > 0 {
		// `docker stack deploy` posts each service. If the retry fails, the tasks only wait longer.
		_, _ = r.Control.UpdateService(r.ctx, &api.UpdateServiceRequest{Reference: current.GetId(), RetryTasks: true})
	}
	return plainTexts(doubts, warnings, reply.GetWarnings()), err
}

// postedMode returns the word for a mode.
func postedMode(m swarm.ServiceMode) string {
	switch {
	case m.Global != nil:
		return api.ServiceMode_SERVICE_MODE_GLOBAL.Word()
	case m.ReplicatedJob != nil:
		return api.ServiceMode_SERVICE_MODE_REPLICATED_JOB.Word()
	case m.GlobalJob != nil:
		return api.ServiceMode_SERVICE_MODE_GLOBAL_JOB.Word()
	}
	return api.ServiceMode_SERVICE_MODE_REPLICATED.Word()
}

// rollBack restores the previous spec. As in Swarm, the posted spec has no effect.
func (r *request) rollBack(current *api.Service, version uint64) (warnings []string, err error) {
	if version != current.GetMeta().GetVersion() {
		return nil, errOutOfSequence
	}
	reply, err := r.Control.RollBackService(r.ctx, &api.ReferenceRequest{Reference: current.GetId()})
	if warden.CodeOf(api.FromError(err)) == warden.CodeNotFound && current.GetPrevious() == nil {
		return nil, dockerError(http.StatusBadRequest, "service %s does not have a previous spec; Warden rolls back only to tasks that have worked, and never undoes scaling",
			current.GetSpec().GetName())
	}
	return plainTexts(reply.GetWarnings()), err
}

// specError gives the failure of a change its status in Swarm. A spec that names a missing object
// gets no 404, because clients would conclude that the service is missing.
func specError(err error) error {
	switch warden.CodeOf(err) {
	case warden.CodeConflict:
		return errOutOfSequence
	case warden.CodeNotFound:
		return warden.Recode(warden.CodeInvalid, "", err)
	}
	return err
}

// serviceSpec returns the complete spec that a client asks for, and warnings. stored is the service
// that an update changes, or nil.
func (r *request) serviceSpec(op string, posted *wireSpec, stored *api.Service) (*api.ServiceSpec, []string, error) {
	current := stored.GetSpec()
	opt, err := r.options()
	if err != nil {
		return nil, nil, err
	}
	asked := posted.fromVersion(r.version, current)
	if c := asked.TaskTemplate.ContainerSpec; c != nil && c.Image == sentHostImage {
		c.Image = warden.HostImage
	}
	spec, found := dockerspec.ParseService(asked, current, opt)
	if err := r.refuseSettings(found, op, posted.Name, spec, opt); err != nil {
		return nil, nil, err
	}
	complete := servicespec.Options{Current: current, Nodes: clusterOf{r}, EarlyPeers: true}
	// Later clients pin the image themselves, unless their user has turned that off.
	if r.version < clientsPinImages && spec.GetTask().GetImage() != current.GetTask().GetImage() {
		complete.Images = clusterOf{r}
	}
	spec, reasons, err := servicespec.Complete(r.ctx, spec, complete)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	warnings := append(found, dockerspec.OldVersions(spec, r.newestVersion)...).Warnings()
	for _, reason := range reasons {
		warnings = append(warnings, reason.Text)
	}
	next := api.Shallow(cmp.Or(stored, &api.Service{}))
	next.Spec = spec
	warnings = append(warnings, r.serviceZoneWarnings(opt, next, posted.Labels)...)
	return spec, append(warnings, r.loginWarnings(spec.Task)...), nil
}

// newestVersion returns the newest version of a secret or config, or 0 if it cannot be read.
func (r *request) newestVersion(kind api.Kind, name string) uint64 {
	line, _ := r.peek(kind, name)
	return cmp.Or(line.GetObject().GetSecret(), line.GetObject().GetConfig()).GetCurrentVersion()
}

// plainTexts joins lists of warnings, and makes each warning safe for a terminal.
func plainTexts(lists ...[]string) []string {
	texts := slices.Concat(lists...)
	for i, text := range texts {
		texts[i] = dockerspec.PlainText(text)
	}
	return texts
}

// clusterOf answers the questions of servicespec.Complete in the name of a request's caller.
type clusterOf struct{ r *request }

func (c clusterOf) ResolveImage(ctx context.Context, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	reply, err := c.r.Control.ResolveImage(ctx, r)
	return reply, api.FromError(err)
}

func (c clusterOf) NodesOf(ctx context.Context, zone string) iter.Seq2[*api.Node, error] {
	return func(yield func(*api.Node, error) bool) {
		for line, err := range c.r.replica(ctx, api.Kind_KIND_NODE) {
			if n := line.GetObject().GetNode(); (err != nil || n.GetZone() == zone) && !yield(n, err) {
				return
			}
		}
	}
}
