package audits

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/internal/lazy"
)

// settingPattern matches a flag of the docker command, or the path of a field in Docker's API.
var settingPattern = lazy.Regexp(`^(--[a-z-]{1,30}|[A-Z][A-Za-z0-9.]{0,79})$`)

const settingsMax = 16 // names of settings in one record

// ReportRefusal queues the note of a refusal that Docker's API has given the caller. Such a note is
// always a refusal of the caller, and it counts against the caller's budget of notes. The reply
// does not depend on the state. Errors: CodeInvalid.
func ReportRefusal(_ context.Context, s *core.Call, r *api.ReportRefusalRequest) (*api.ReportRefusalReply, error) {
	rule := core.Rules()[r.Method]
	if code := warden.Code(r.Code); !rule.GetReportable() || code != warden.CodeDenied && code != warden.CodeInvalid {
		return nil, warden.Errorf(warden.CodeInvalid, "reporting a refusal", "Docker's API does not refuse this method with this code")
	}
	note := &api.AuditNote{Action: rule.Action, Code: r.Code}
	if kind := core.KindOf(rule); kind != api.Kind_KIND_UNSPECIFIED {
		var req any = r
		if r.Method == api.Control_CreateService_FullMethodName {
			req = &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: r.Reference, Task: &api.TaskSpec{Zone: r.Zone}}}
		}
		o := s.Named(kind, req)
		settings := slices.Clone(r.Settings[:min(len(r.Settings), settingsMax)])
		if settings = slices.DeleteFunc(settings, func(name string) bool { return !settingPattern().MatchString(name) }); len(settings) > 0 {
			o.Fields = []*api.AuditField{{Name: "refused", Values: settings}}
		}
		note.Objects = append(note.Objects, o)
	}
	s.Note(s.Actor, note)
	return &api.ReportRefusalReply{}, nil
}
