package dockerapi

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/internal/lazy"
)

// Many requests end here before they become the call that they stand for: the object is not found,
// a setting is refused, or the endpoint is unsupported. This file tells the manager about them, for
// the audit log.

// incidental marks the lookup of an object that the client has not named, or that an earlier call
// has already named.
var incidental = &api.Purpose{Incidental: true}

// purpose returns the reason for looking up the objects that the request names.
func (r *request) purpose() *api.Purpose { return &api.Purpose{Method: r.call} }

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
		_, _ = r.containerOf(ref)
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
// client gets its refusal even if the manager does not answer.
func (r *request) reportRefusal(code warden.Code, reference, zone string, settings ...string) {
	ctx, cancel := context.WithTimeout(r.access, reportFor)
	defer cancel()
	report := &api.ReportRefusalRequest{Method: r.call, Code: string(code), Settings: settings,
		Reference: strings.ToValidUTF8(reference, "?"), Zone: strings.ToValidUTF8(zone, "?")}
	if _, err := r.Control.ReportRefusal(ctx, report); err != nil {
		r.server.cfg.Logger.Warn("failed to record a refusal in the audit log", "caller", r.ID, "route", r.http.Pattern, "error", api.FromError(err))
	}
}

// settingName finds the flag or the path with which the field of a finding begins. The rest of the
// field can be a key or a value that the client has chosen.
var settingName = lazy.Regexp(`^(--[a-z-]+|[A-Z][A-Za-z0-9.]*)`)

// refuseSettings returns the error of the findings about a container or a service, and reports it.
func (r *request) refuseSettings(found dockerspec.Findings, op, name string, spec *api.ServiceSpec, opt dockerspec.Options) error {
	err := found.Err(op)
	if err == nil {
		return nil
	}
	var settings []string
	for _, f := range found {
		if setting := settingName().FindString(f.Field); f.Refusal && setting != "" && !slices.Contains(settings, setting) {
			settings = append(settings, setting)
		}
	}
	r.reportRefusal(warden.CodeInvalid, name, cmp.Or(spec.GetTask().GetZone(), opt.Zone), settings...)
	return err
}
