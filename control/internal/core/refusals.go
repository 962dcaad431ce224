package core

import (
	"cmp"
	"errors"
	"path"
	"sync"

	"warden/api"
	"warden/control/internal/lookup"
	"warden/internal/access/callrule"
)

// Rules has the rule of each call, by its full method name.
var Rules = sync.OnceValue(func() map[string]*callrule.Rule { return callrule.Of(api.File_control_proto, api.File_local_proto) })

// RuleOf returns the rule of a call of Control, or nil. It ignores the service's name in method.
func RuleOf(method string) *callrule.Rule {
	return Rules()["/"+api.Control_ServiceDesc.ServiceName+"/"+path.Base(method)]
}

// KindOf returns the kind of object that a call's request names. The rule may be nil.
func KindOf(r *callrule.Rule) api.Kind {
	return api.Kind(api.Kind_value["KIND_"+r.GetObject().String()])
}

// recordDenial queues a note for the audit log if err is a denial, or if the call has met an object
// that is hidden from the caller. It returns err, so the caller's answer never depends on the note.
// Only the manager that made the decision sees a denial, because forwarding keeps only an error's
// code and texts. The apply records its own refusals. Each refusal therefore gets one record.
func (s *Call) recordDenial(req any, err error) error {
	if _, ok := errors.AsType[denial](err); !ok {
		s.recordHidden(req, err)
		return err
	}
	action, kind := cmp.Or(s.Rule.GetAction(), "call"), s.Kind()
	if r, ok := req.(*api.ListRequest); ok && r.Kind == api.Kind_KIND_CONFIG_VERSION {
		action, kind = "read config", api.Kind_KIND_CONFIG
	}
	// A request for several objects is recorded with the first one.
	if r, ok := req.(interface{ GetReferences() []string }); ok && len(r.GetReferences()) > 0 {
		req = &api.ReferenceRequest{Reference: r.GetReferences()[0]}
	}
	if kind == api.Kind_KIND_ZONE && lookup.ResourceOf(req) == "" { // a call about a charter
		req = &api.ReferenceRequest{Reference: lookup.ZoneOf(req)}
	}
	var objects []*api.AuditObject
	if kind != api.Kind_KIND_UNSPECIFIED {
		objects = append(objects, s.Named(kind, req))
	}
	s.Refused(action, err, objects...)
	return err
}
