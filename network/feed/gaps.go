package feed

import (
	"slices"

	"warden/api"
	"warden/store"
)

// Managers take the same changes in different batches. So a node can bring a copy from inside a batch of this manager, with entries that this
// manager never saw: a node that got its tunnel key and was evicted, for example. No log names them, and the node would keep them for ever.

// gap is a batch that may hide such entries. A copy whose index is between the two is replaced whole.
type gap struct{ after, before uint64 }

// gaps are in the order of their indexes.
type gaps []gap

// gapsMax is how many gaps are kept apart. Older ones become one.
const gapsMax = 256

func (g gaps) with(next gap) gaps {
	if len(g) == gapsMax {
		g[1].after = g[0].after
		g = g[1:]
	}
	return append(g, next)
}

func (g gaps) contain(index uint64) bool {
	return slices.ContainsFunc(g, func(x gap) bool { return x.after < index && index < x.before })
}

// noteHidden logs the tasks that changed more than once in a batch, so that a busy cluster has few gaps. It reports whether the batch can hide
// nothing else. The scopes must not have taken the batch yet.
func (w *world) noteHidden(before, now view, keys []store.Key) (complete bool) {
	for _, k := range keys {
		old, next := versionOf(before, k), versionOf(now, k)
		switch k.Kind {
		case api.Kind_KIND_SERVICE, api.Kind_KIND_NETWORK: // they decide which scopes other records are in
			return false
		case api.Kind_KIND_NODE:
			if next == 0 || next > old+1 {
				return false
			}
		case api.Kind_KIND_TASK:
			t := now.Task(k.ID)
			if t == nil && !before.Task(k.ID).GetStatus().GetState().Ended() && w.tasks[k.ID].entry == nil { // it may have lived meanwhile
				return false
			}
			if next > old+1 && t.GetAddress() != "" {
				for _, id := range w.scopesOf(t) {
					w.scope(id).note(change{w.view, name{aTask, k.ID}, true})
				}
			}
		}
	}
	return true
}

// versionOf returns the version of the record; 0: there is none.
func versionOf(v view, k store.Key) uint64 {
	switch k.Kind {
	case api.Kind_KIND_TASK:
		return v.Task(k.ID).GetMeta().GetVersion()
	case api.Kind_KIND_SERVICE:
		return v.Service(k.ID).GetMeta().GetVersion()
	case api.Kind_KIND_NODE:
		return v.Node(k.ID).GetMeta().GetVersion()
	case api.Kind_KIND_NETWORK:
		return v.Network(k.ID).GetMeta().GetVersion()
	}
	return 0
}
