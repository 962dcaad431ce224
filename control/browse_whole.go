package control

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
	stored := line.Object.GetTask()
	line.Object = p.v.Shown(line.Object)
	t := line.Object.GetTask()
	if t == nil {
		return proto.Size(line)
	}
	if p.spec != stored.Spec || p.brief == nil {
		p.spec, p.brief, p.briefBytes = stored.Spec, t.Spec, proto.Size(t.Spec)
	}
	if t != stored {
		t.Spec = p.brief // The copies share one spec too, so a client in this process encodes it once.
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
