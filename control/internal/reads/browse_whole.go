package reads

import (
	"iter"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store"
)

// referenced yields the records that the request's reference names, after l.last and ordered by ID.
func (l *lister) referenced(v *store.View) iter.Seq[store.Record] {
	return func(yield func(store.Record) bool) {
		for _, id := range v.Candidates(l.r.Kind, l.r.Reference) {
			if l.last != nil && id <= l.last.GetId() {
				continue
			}
			if _, r := store.Unwrap(v.Object(l.r.Kind, id)); !yield(r) {
				return
			}
		}
	}
}

// taskBytes is the usual size of a task's line, without its spec and the texts of its status.
const taskBytes = 400

// finishWhole is like finish, but keeps all fields that the caller may see. It returns the size of
// the line in bytes. For a task the size is an estimate, because measuring is slow.
func (p *page) finishWhole(line *api.Line) (bytes int) {
	t := line.Object.GetTask()
	if t == nil {
		line.Object = p.v.Shown(line.Object)
		return proto.Size(line)
	}
	// Shown changes only the spec of a task, and the tasks of a service share their spec. The shown
	// tasks then share one spec too, so a client in this process encodes it once.
	if p.spec != t.Spec || p.brief == nil {
		p.spec, p.brief = t.Spec, p.v.Shown(line.Object).GetTask().Spec
		p.briefBytes = proto.Size(p.brief)
	}
	if p.brief != t.Spec {
		line.Object = store.Wrap(withSpec(t, p.brief))
	}
	hostname, known := p.hostnames[t.NodeId]
	if !known {
		if p.hostnames == nil {
			p.hostnames = map[string]string{}
		}
		hostname = p.v.Node(t.NodeId).GetHostname()
		p.hostnames[t.NodeId] = hostname
	}
	line.Hostname = hostname
	return taskBytes + p.briefBytes + len(t.Status.GetMessage()) + len(t.Status.GetError())
}

// withSpec returns a shallow copy of a task, with another spec. It names each field, because
// api.Shallow would take a fifth of the time of a long list. TestHiddenTasksKeepEveryField notices
// a missing field.
func withSpec(t *api.Task, spec *api.TaskSpec) *api.Task {
	out := &api.Task{
		Id: t.Id, Meta: t.Meta, ServiceId: t.ServiceId, ServiceName: t.ServiceName, Slot: t.Slot, NodeId: t.NodeId,
		DesiredState: t.DesiredState, Status: t.Status, Spec: spec, SpecVersion: t.SpecVersion,
		StartAfterNs: t.StartAfterNs, Restarts: t.Restarts, RunningNs: t.RunningNs, Address: t.Address, OnlyNode: t.OnlyNode,
		Attempts: t.Attempts, AttemptsSinceNs: t.AttemptsSinceNs, Refreshes: t.Refreshes, Login: t.Login,
		ExpectedVolumes: t.ExpectedVolumes, AbsentSinceNs: t.AbsentSinceNs, Bypassed: t.Bypassed,
		States: t.States, MovingSinceNs: t.MovingSinceNs, Node: t.Node, AwaitClient: t.AwaitClient, OfRun: t.OfRun,
		IdentityStart: t.IdentityStart, RestartsOn: t.RestartsOn, NextImage: t.NextImage, PulledOn: t.PulledOn,
	}
	out.ProtoReflect().SetUnknown(t.ProtoReflect().GetUnknown())
	return out
}
