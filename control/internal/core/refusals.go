package core

import (
	"cmp"
	"errors"
	"path"

	"warden/api"
	"warden/control/internal/lookup"
	"warden/internal/callrule"
)

// Attempted says how the audit log names a refused call: by the action that its success would have,
// and by the kind of object that its request names.
type Attempted struct {
	Action string
	Kind   api.Kind
}

// Rules has the rule of each call, by its full method name.
var Rules = callrule.Of(api.File_control_proto, api.File_local_proto)

// RuleOf returns the rule of a call of Control, or nil. It ignores the service's name in method.
func RuleOf(method string) *callrule.Rule {
	return Rules["/"+api.Control_ServiceDesc.ServiceName+"/"+path.Base(method)]
}

// AttemptOf describes a call by its rule, which may be nil.
func AttemptOf(r *callrule.Rule) Attempted {
	return Attempted{r.GetAction(), api.Kind(api.Kind_value["KIND_"+r.GetObject().String()])}
}

// recordDenial queues a note for the audit log if err is a denial, or if the call has met an object
// that is hidden from the caller. It returns err, so the caller's answer never depends on the note.
// Only the manager that made the decision sees a denial, because forwarding keeps only an error's
// code and texts. The apply records its own refusals. Each refusal therefore gets one record.
func (s *Call) recordDenial(method string, req any, err error) error {
	a := AttemptOf(RuleOf(method))
	if _, ok := errors.AsType[denial](err); !ok {
		s.recordHidden(a, req, err)
		return err
	}
	if r, ok := req.(*api.ListRequest); ok && r.Kind == api.Kind_KIND_CONFIG_VERSION {
		a = Attempted{"read config", api.Kind_KIND_CONFIG}
	}
	// A request for several objects is recorded with the first one.
	if r, ok := req.(interface{ GetReferences() []string }); ok && len(r.GetReferences()) > 0 {
		req = &api.ReferenceRequest{Reference: r.GetReferences()[0]}
	}
	if a.Kind == api.Kind_KIND_ZONE && lookup.ResourceOf(req) == "" { // a call about a charter
		req = &api.ReferenceRequest{Reference: lookup.ZoneOf(req)}
	}
	var objects []*api.AuditObject
	if a.Kind != api.Kind_KIND_UNSPECIFIED {
		objects = append(objects, s.Named(a.Kind, req))
	}
	s.Refused(cmp.Or(a.Action, "call"), err, objects...)
	return err
}
