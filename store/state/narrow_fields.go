package state

import (
	"slices"

	"warden/api"
	"warden/store/state/internal/redact"
)

// This file decides which fields of a visible record an operator sees. Each sensitive field has a
// replacement of its own. No function here modifies its argument.

// redacted returns a visible record without the texts and the data that the operator may not read.
// Every record of a narrowed view passes here, so no message that is built from the view can quote
// them.
func (s *sight) redacted(db source, record any) any {
	switch r := record.(type) {
	case *api.Task:
		if !s.logs.has(r.GetSpec().GetZone()) {
			r = redact.Output(r)
		}
		if !s.read.has(r.GetSpec().GetZone()) {
			return redact.Status(r)
		}
		return r
	case *api.Service:
		return s.redactedLosses(s.redactedService(r))
	case *api.SecretVersion:
		if r.GetConfig() && !s.read.hasAny(first[*api.Secret](db, api.Kind_KIND_CONFIG, byID, r.GetSecretId()).GetZones()) {
			r = api.Shallow(r)
			r.Data = nil
		}
		return r
	}
	return record
}

// redactedService hides the message of an update or round, which quotes the error of a task. Of a
// previous spec in a hidden zone it keeps only the zone, which decides who may roll the service
// back.
func (s *sight) redactedService(r *api.Service) *api.Service {
	zone := r.GetSpec().GetTask().GetZone()
	was := zone
	if p := r.GetPrevious(); p != nil {
		was = p.GetSpec().GetTask().GetZone()
	}
	if r.GetUpdateStatus().GetMessage() != "" && !(s.read.has(zone) && s.read.has(was)) {
		r = api.Shallow(r)
		r.UpdateStatus = api.Shallow(r.UpdateStatus)
		r.UpdateStatus.Message = redact.Details
	}
	if r.GetRounds().GetMessage() != "" && !s.read.has(zone) {
		r = api.Shallow(r)
		r.Rounds = api.Shallow(r.Rounds)
		r.Rounds.Message = redact.Details
	}
	if r.GetRounds().GetEvictionProblem() != "" && !s.read.has(zone) {
		r = api.Shallow(r)
		r.Rounds = api.Shallow(r.Rounds)
		r.Rounds.EvictionProblem = redact.Details
	}
	if !s.view.has(was) {
		r = api.Shallow(r)
		if status := r.GetUpdateStatus(); len(status.GetVersionsBefore()) > 0 && !status.GetRenews() {
			r.UpdateStatus = api.Shallow(status)
			r.UpdateStatus.VersionsBefore = nil
		}
		if r.GetUpdateStatus().GetRetries() != nil {
			r.UpdateStatus = api.Shallow(r.UpdateStatus)
			r.UpdateStatus.Retries = nil
		}
		r.RollbackPins = slices.DeleteFunc(slices.Clone(r.RollbackPins), func(p *api.RollbackPin) bool { return !hasPin(r.Spec, p) })
		r.Previous = &api.PreviousSpec{SpecVersion: r.Previous.GetSpecVersion(), Spec: &api.ServiceSpec{Name: r.GetSpec().GetName(), Task: &api.TaskSpec{Zone: was}}}
	}
	return r
}

// Shown returns a record of the view as the view's operator may receive it. Shown hides the fields
// that managers need in order to answer, and that the view therefore keeps: the values in a task
// spec, which say whether a task is up to date, and the cluster's settings. It does not remove
// keys, which are hidden from admins too.
func (v *View) Shown(o *api.Object) *api.Object {
	s := v.sight
	if s == nil {
		return o
	}
	switch _, record := Unwrap(o); r := record.(type) {
	case *api.Cluster:
		if !s.view.all {
			return Wrap(redact.Cluster(r))
		}
	case *api.Node:
		// The findings may name the peers of other zones.
		if !s.view.all && len(r.GetDescription().GetNetwork().GetFindings()) > 0 {
			r = api.Clone(r)
			r.Description.Network.Findings = nil
			return Wrap(r)
		}
	case *api.Task:
		r = api.Shallow(r)
		r.Spec = s.shownTask(r.Spec)
		return Wrap(r)
	case *api.Service:
		r = api.Shallow(r)
		r.Spec = s.shownService(r.Spec)
		if r.Previous != nil {
			r.Previous = api.Shallow(r.Previous)
			r.Previous.Spec = s.shownService(r.Previous.Spec)
		}
		return Wrap(r)
	}
	return o
}

func (s *sight) shownService(spec *api.ServiceSpec) *api.ServiceSpec {
	if spec == nil {
		return nil
	}
	spec = api.Shallow(spec)
	spec.Task = s.shownTask(spec.Task)
	return spec
}

func (s *sight) shownTask(spec *api.TaskSpec) *api.TaskSpec {
	if spec == nil || s.read.has(spec.GetZone()) {
		return spec
	}
	return redact.Task(spec)
}

// HiddenPart names a part of the spec that holds the placeholder which Shown puts in place of a
// value, such as "variable PASSWORD". It returns "" if no part does. Pure.
func HiddenPart(spec *api.TaskSpec) string { return redact.HiddenPart(spec) }
