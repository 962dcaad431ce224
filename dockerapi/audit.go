package dockerapi

import (
	"cmp"
	"context"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// Many requests end here before they become the call that they stand for: the object is not found,
// a setting is refused, or the endpoint is unsupported. This file tells the manager about them, for
// the audit log.

// intended names the call that a route stands for, if the route can end early. Any other route that
// looks an object up only shows that object.
var intended = map[string]string{
	"POST /containers/create":       api.Control_CreateService_FullMethodName,
	"GET /containers/{id}/logs":     api.Control_Logs_FullMethodName,
	"POST /containers/{id}/attach":  api.Control_Attach_FullMethodName,
	"POST /containers/{id}/resize":  api.Control_Attach_FullMethodName,
	"POST /containers/{id}/exec":    api.Control_Exec_FullMethodName,
	"POST /containers/{id}/start":   api.Control_UpdateService_FullMethodName,
	"POST /containers/{id}/stop":    api.Control_UpdateService_FullMethodName,
	"POST /containers/{id}/restart": api.Control_UpdateService_FullMethodName,
	"POST /containers/{id}/rename":  api.Control_UpdateService_FullMethodName,
	"POST /containers/{id}/kill":    api.Control_SignalTask_FullMethodName,
	"DELETE /containers/{id}":       api.Control_RemoveService_FullMethodName,
	"POST /services/create":         api.Control_CreateService_FullMethodName,
	"POST /services/{id}/update":    api.Control_UpdateService_FullMethodName,
	"DELETE /services/{id}":         api.Control_RemoveService_FullMethodName,
	"GET /services/{id}/logs":       api.Control_Logs_FullMethodName,
	"GET /tasks/{id}/logs":          api.Control_Logs_FullMethodName,
	"POST /secrets/{id}/update":     api.Control_UpdateSecret_FullMethodName,
	"DELETE /secrets/{id}":          api.Control_RemoveSecret_FullMethodName,
	"POST /configs/{id}/update":     api.Control_UpdateConfig_FullMethodName,
	"DELETE /configs/{id}":          api.Control_RemoveConfig_FullMethodName,
	"DELETE /networks/{id}":         api.Control_RemoveNetwork_FullMethodName,
	"POST /nodes/{id}/update":       api.Control_UpdateNode_FullMethodName,
	"DELETE /nodes/{id}":            api.Control_RemoveNode_FullMethodName,
	"POST /swarm/init":              api.Local_Init_FullMethodName,
	"POST /swarm/join":              api.Local_Join_FullMethodName,
	"POST /swarm/leave":             api.Local_Leave_FullMethodName,
	"POST /swarm/unlock":            api.Local_Unlock_FullMethodName,

	// An unsupported endpoint stands for the most similar call.
	"GET /containers/{id}/archive":               api.Control_Exec_FullMethodName,
	"PUT /containers/{id}/archive":               api.Control_Exec_FullMethodName,
	"GET /containers/{id}/export":                api.Control_Exec_FullMethodName,
	"GET /containers/{id}/changes":               api.Control_Exec_FullMethodName,
	"GET /containers/{id}/top":                   api.Control_Exec_FullMethodName,
	"POST /commit":                               api.Control_Exec_FullMethodName,
	"GET /containers/{id}/attach/ws":             api.Control_Attach_FullMethodName,
	"POST /containers/{id}/pause":                api.Control_SignalTask_FullMethodName,
	"POST /containers/{id}/unpause":              api.Control_SignalTask_FullMethodName,
	"POST /containers/{id}/update":               api.Control_UpdateService_FullMethodName,
	"POST /containers/{id}/checkpoints":          api.Control_UpdateService_FullMethodName,
	"DELETE /containers/{id}/checkpoints/{name}": api.Control_UpdateService_FullMethodName,
	"POST /networks/{id}/connect":                api.Control_UpdateService_FullMethodName,
	"POST /networks/{id}/disconnect":             api.Control_UpdateService_FullMethodName,
	"POST /volumes/create":                       api.Control_CreateVolume_FullMethodName,
	"DELETE /volumes/{id}":                       api.Control_RemoveVolume_FullMethodName,
}

// incidental marks the lookup of an object that the client has not named, or that an earlier call
// has already named.
var incidental = &api.Purpose{Incidental: true}

// purpose returns the reason for looking up the objects that the request names.
func (r *request) purpose() *api.Purpose { return &api.Purpose{Method: intended[r.http.Pattern]} }

// lookUp yields the records that the client's ref names. If local is set, it reads this replica.
func (r *request) lookUp(kind api.Kind, ref string, local bool) iter.Seq2[*api.Line, error] {
	return r.Source.Browse(r.ctx, &api.BrowseRequest{Kind: kind, Reference: ref, Local: local, Purpose: r.purpose()})
}

// missesMax bounds the lookups that one list makes for the audit log.
const missesMax = 16

// isOperator reports whether the caller is neither a task nor a local user. A local user sees all
// objects, so none is hidden.
func (r *request) isOperator() bool { return r.Control != nil && r.Local == nil }

// reportContainer looks up a container, so that the manager can record an attempt on a hidden one.
func (r *request) reportContainer(ref string) {
	if r.isOperator() {
		_, _ = (engineRequest{r}).containerOf(ref)
	}
}

// reportMisses looks up the names that a request has not found, so that the manager can record
// those of hidden objects. The docker command finds services, secrets and configs with filtered
// lists.
func (r *request) reportMisses(kind api.Kind, names []string) {
	if !r.isOperator() {
		return
	}
	for _, name := range names[:min(len(names), missesMax)] {
		if name == "" {
			continue
		}
		for range r.lookUp(kind, strings.ToValidUTF8(name, "?"), true) {
		}
	}
}

// misses holds the names and IDs in the filters of a list that no object has matched yet.
type misses []string

func missesOf(wanted filters) misses {
	names := slices.Concat(wanted["name"], wanted["names"], wanted["id"])
	slices.Sort(names)
	return slices.Compact(names)
}

// saw drops the name and the prefixes of the ID of a visible object. A prefix of its name stays,
// because that can be the name of a hidden object.
func (m *misses) saw(id, name string) {
	*m = slices.DeleteFunc(*m, func(text string) bool { return strings.HasPrefix(id, text) || name == text })
}

// reportFor is how long a refusal waits for the manager to take its report.
const reportFor = 2 * time.Second

// reportRefusal tells the manager that the request is refused, also if the client has hung up. The
// client gets its refusal even if the manager is too old for the report, or does not answer.
func (r *request) reportRefusal(code warden.Code, reference, zone string, settings ...string) {
	ctx, cancel := context.WithTimeout(r.access, reportFor)
	defer cancel()
	report := &api.ReportRefusalRequest{Method: intended[r.http.Pattern], Code: string(code), Settings: settings,
		Reference: strings.ToValidUTF8(reference, "?"), Zone: strings.ToValidUTF8(zone, "?")}
	if _, err := r.Control.ReportRefusal(ctx, report); err != nil {
		r.server.cfg.Logger.Warn("failed to record a refusal in the audit log", "caller", r.ID, "route", r.http.Pattern, "error", api.FromError(err))
	}
}

// settingName finds the flag or the path with which the field of a finding begins. The rest of the
// field can be a key or a value that the client has chosen.
var settingName = regexp.MustCompile(`^(--[a-z-]+|[A-Z][A-Za-z0-9.]*)`)

// refuseSettings returns the error of the findings about a container or a service, and reports it.
func (r *request) refuseSettings(found dockerspec.Findings, op, name string, spec *api.ServiceSpec, opt dockerspec.Options) error {
	err := found.Err(op)
	if err == nil {
		return nil
	}
	var settings []string
	for _, f := range found {
		if setting := settingName.FindString(f.Field); f.Refusal && setting != "" && !slices.Contains(settings, setting) {
			settings = append(settings, setting)
		}
	}
	r.reportRefusal(warden.CodeInvalid, name, cmp.Or(spec.GetTask().GetZone(), opt.Zone), settings...)
	return err
}
