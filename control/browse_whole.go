package control

import (
	"iter"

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

// finishWhole is like finish, but keeps all fields that the caller may see.
func (p *page) finishWhole(line *api.Line) {
	line.Object = p.v.Shown(line.Object)
	if t := line.Object.GetTask(); t != nil {
		line.Hostname = p.v.Node(t.GetNodeId()).GetHostname()
	}
}
