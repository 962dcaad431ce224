package door

import (
	"maps"
	"slices"
	"sync"
)

// table holds live connections by the ID of their node or operator. The zero value is ready to use.
// Safe for concurrent use.
type table struct {
	mu   sync.Mutex // guards the fields below; held for map access only
	live map[string]map[*Conn]struct{}
	n    int
}

// add adds c, unless id already has ownMax connections or the table has allMax. own and all are the
// numbers of connections that id and the whole table had before the call.
func (t *table) add(id string, c *Conn, ownMax, allMax int) (own, all int, added bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	own, all = len(t.live[id]), t.n
	if own >= ownMax || all >= allMax {
		return own, all, false
	}
	if t.live == nil {
		t.live = map[string]map[*Conn]struct{}{}
	}
	if own == 0 {
		t.live[id] = map[*Conn]struct{}{}
	}
	t.live[id][c] = struct{}{}
	t.n++
	return own, all, true
}

// remove takes c out of the table, if it is present.
func (t *table) remove(id string, c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	own := t.live[id]
	if _, ok := own[c]; !ok {
		return
	}
	delete(own, c)
	t.n--
	if len(own) == 0 {
		delete(t.live, id)
	}
}

// of returns the connections of id, or all connections if id is "".
func (t *table) of(id string) []*Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id != "" {
		return slices.Collect(maps.Keys(t.live[id]))
	}
	var out []*Conn
	for _, own := range t.live {
		out = slices.AppendSeq(out, maps.Keys(own))
	}
	return out
}

func (t *table) count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.n
}
