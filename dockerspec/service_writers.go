package dockerspec

import (
	"maps"
	"slices"
	"strings"

	"warden/api"
	"warden/internal/clients/specrule"
	"warden/internal/typed"
)

// This file has the labels that say how many tasks of a service may write to one folder. Like
// ZoneLabel, they are not stored as labels, and an update without them keeps the settings.

var writerLabels = []string{ExclusiveLabel, ExclusiveLeaseLabel, SharedWritesLabel}

// meantWriterLabel returns the label about writers that a key looks like, or "".
func meantWriterLabel(key string) string {
	key = strings.ReplaceAll(strings.ToLower(strings.TrimSpace(key)), "_", "-")
	if !slices.Contains(writerLabels, key) {
		return ""
	}
	return key
}

// writers turns the writerLabels into settings, and removes them from the service's labels. A
// setting without a label keeps its value in current, which may be nil. If one label is refused,
// no setting changes.
func (p *serviceParser) writers(current *api.ServiceSpec) {
	p.task.Exclusive, p.task.LeaseNs, p.spec.SharedWrites = p.current.GetExclusive(), p.current.GetLeaseNs(), current.GetSharedWrites()
	refusals, posted := p.refusals, map[string]string{}
	for _, key := range slices.Sorted(maps.Keys(p.spec.Labels)) {
		switch meant := meantWriterLabel(key); meant {
		case "":
		case key:
			posted[key] = p.spec.Labels[key]
			delete(p.spec.Labels, key)
		default:
			p.refuse(keyed("Labels", key), "this label has no effect", "write "+meant)
		}
	}
	if len(posted) == 0 {
		return
	}
	asked := specrule.Writers{
		Exclusive: labelValue(p, posted, ExclusiveLabel, typed.Bool, "write true or false"),
		Lease:     labelValue(p, posted, ExclusiveLeaseLabel, typed.Period, "write a duration such as 60s, or 0 for no lease"),
		Shared:    labelValue(p, posted, SharedWritesLabel, typed.Bool, "write true or false"),
	}
	next := &api.ServiceSpec{SharedWrites: p.spec.SharedWrites, Task: &api.TaskSpec{Exclusive: p.task.Exclusive, LeaseNs: p.task.LeaseNs}}
	asked.Apply(next)
	// A contradiction is reported at the later label.
	path := "Labels." + slices.Max(slices.Collect(maps.Keys(posted)))
	p.report(path, next.CheckExclusive())
	if p.refusals > refusals {
		return
	}
	p.task.Exclusive, p.task.LeaseNs, p.spec.SharedWrites = next.Task.Exclusive, next.Task.LeaseNs, next.SharedWrites
	shown := serviceFormat{}.writers(next)
	for key, text := range posted {
		p.storeIf(text != shown[key], "Labels."+key, text)
	}
}

// labelValue parses a label. It returns nil if the label is absent or refused.
func labelValue[T any](p *serviceParser, labels map[string]string, key string, parse func(string) (T, error), hint string) *T {
	text, isPosted := labels[key]
	if !isPosted {
		return nil
	}
	value, err := parse(text)
	if err != nil {
		p.refuse("Labels."+key, quote(text)+" is not a value of this label", hint)
		return nil
	}
	return &value
}

// refuseWriterLabels refuses a new label of the container that looks as if it protected the
// service's folders.
func (p *serviceParser) refuseWriterLabels() {
	for _, key := range slices.Sorted(maps.Keys(p.task.Labels)) {
		if _, had := p.current.GetLabels()[key]; meantWriterLabel(key) != "" && !had {
			p.refuse(keyed(inContainer+"Labels", key), "a label of the container does not limit the writers",
				"make it a label of a service; in a stack file, put it below `deploy`")
		}
	}
}

// writers returns the fewest labels that state the spec's settings. It adds the labels that the
// client has posted, in the client's spelling, as long as they tell the truth.
func (f serviceFormat) writers(spec *api.ServiceSpec) map[string]string {
	labels, t := map[string]string{}, spec.GetTask()
	switch {
	case t.Lease() != 0:
		labels[ExclusiveLeaseLabel] = t.Lease().String()
	case t.GetExclusive():
		labels[ExclusiveLabel] = "true"
	case spec.GetSharedWrites():
		labels[SharedWritesLabel] = "true"
	}
	showPosted(f, labels, ExclusiveLabel, typed.Bool, t.GetExclusive())
	showPosted(f, labels, ExclusiveLeaseLabel, typed.Period, t.Lease())
	showPosted(f, labels, SharedWritesLabel, typed.Bool, spec.GetSharedWrites())
	return labels
}

// showPosted adds the stored text of a label to labels if that text means value.
func showPosted[T comparable](f serviceFormat, labels map[string]string, key string, parse func(string) (T, error), value T) {
	text := f.stored["Labels."+key]
	if meant, err := parse(text); text != "" && err == nil && meant == value {
		labels[key] = text
	}
}
