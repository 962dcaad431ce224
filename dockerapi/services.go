package dockerapi

import (
	"net/http"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/dockerspec"
)

var serviceRoutes = []route{
	{pattern: "GET /services", handle: listServices, readOnly: true},
	{pattern: "GET /services/{id}", handle: inspectService, readOnly: true},
	{pattern: "POST /services/create", handle: createService, call: api.Control_CreateService_FullMethodName},
	{pattern: "POST /services/{id}/update", handle: updateService, call: api.Control_UpdateService_FullMethodName},
	{pattern: "DELETE /services/{id}", handle: removeService, call: api.Control_RemoveService_FullMethodName},
	{pattern: "GET /services/{id}/logs", handle: serviceLogs, call: api.Control_Logs_FullMethodName},
	{pattern: "GET /distribution/{name...}", handle: inspectDistribution},
	{pattern: "POST /auth", handle: declineLogin},
}

func listServices(r *request) error {
	wanted, err := r.filters("id", "name", "label", "mode", "runtime")
	if err != nil {
		return err
	}
	r.deploy.noteList(wanted["label"])
	status := r.version >= listsHaveStatus && r.flag("status")
	list, missed, hide := r.list(), missesOf(wanted), newZoneHider(r)
	for line, err := range r.Source.Browse(r.ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE}) {
		if err != nil {
			return err
		}
		s := line.GetObject().GetService()
		missed.saw(s.GetId(), s.GetSpec().GetName())
		if !wanted.prefix("id", s.GetId()) || !wanted.prefix("name", s.GetSpec().GetName()) || !wanted.equal("mode", s.GetSpec().GetMode().Word()) || !wanted.equal("runtime", "container") ||
			len(wanted["label"]) > 0 && !wanted.labels("label", shownLabels(s)) {
			continue
		}
		shown, err := r.formatService(line, false)
		if err != nil {
			return err
		}
		hide.inService(&shown, s)
		if status {
			shown.ServiceStatus = dockerspec.FormatServiceStatus(line)
		}
		if err := list.add(forVersion(shown, r.version)); err != nil {
			return err
		}
	}
	r.reportMisses(api.Kind_KIND_SERVICE, missed)
	return list.end()
}

// shownLabels returns the labels that a filter sees on a service, among them the one for its zone.
func shownLabels(s *api.Service) map[string]string {
	return dockerspec.FormatServiceSpec(s.GetSpec(), false).Labels
}

func inspectService(r *request) error {
	line, err := r.find(api.Kind_KIND_SERVICE, r.id())
	if err != nil {
		return err
	}
	shown, err := r.formatService(line, r.flag("insertDefaults"))
	if err != nil {
		return err
	}
	newZoneHider(r).inService(&shown, line.GetObject().GetService())
	return r.reply(http.StatusOK, forVersion(shown, r.version))
}

// formatService is like dockerspec.FormatService, but also reads the service's tasks if they decide
// the state of its update. The read-only API skips that step, as its clients wait for no update.
func (r *request) formatService(line *api.Line, defaults bool) (swarm.Service, error) {
	shown := dockerspec.FormatService(line, defaults)
	if r.Control == nil { // A task's view has no earlier specs, and nothing may stand in for them.
		shown.PreviousSpec = nil
		return shown, nil
	}
	if !dockerspec.MayFailUnnoticed(line, shown.UpdateStatus) {
		return shown, nil
	}
	tasks, err := r.serviceTasks(shown.ID)
	if err != nil {
		return shown, err
	}
	dockerspec.NoteFailures(shown.UpdateStatus, line.GetObject().GetService(), tasks)
	return shown, nil
}

func removeService(r *request) error {
	line, err := r.find(api.Kind_KIND_SERVICE, r.id())
	if err != nil {
		return err
	}
	if _, err := r.Control.RemoveService(r.ctx, &api.ReferenceRequest{Reference: line.GetObject().GetService().GetId()}); err != nil {
		return err
	}
	return r.reply(http.StatusOK, nil)
}
