package dashboard

import (
	"reflect"
	"sync"
	"time"

	"warden/internal/chans"
)

// picture is all that a page shows at one moment. It never changes.
type picture struct {
	link   link
	scene  *scene                    // nil if there are no rows
	tables map[string]map[string]any // rows by table and key
}

// since returns the update that turns old into p. old is nil for a page that has nothing yet. Pure.
func (p *picture) since(old *picture) update {
	if old == nil || old.scene == nil || p.scene == nil {
		return update{Link: p.link, Reset: old == nil || old.scene != p.scene, Set: p.tables}
	}
	u := update{Link: p.link, Set: map[string]map[string]any{}, Remove: map[string][]string{}}
	if old.scene == p.scene {
		return u
	}
	for name, rows := range p.tables {
		for key, row := range rows {
			if !reflect.DeepEqual(row, old.tables[name][key]) {
				if u.Set[name] == nil {
					u.Set[name] = map[string]any{}
				}
				u.Set[name][key] = row
			}
		}
		for key := range old.tables[name] {
			if rows[key] == nil {
				u.Remove[name] = append(u.Remove[name], key)
			}
		}
	}
	return u
}

// board passes the newest picture from the subscriber to the streams. It queues nothing: a slow
// stream skips pictures.
type board struct {
	opened chan struct{} // holds a value if a stream has opened since the last receive

	mu       sync.Mutex // guards all below
	picture  *picture
	replaced chan struct{} // closed when picture is replaced
	viewers  int
	left     time.Time // when the last viewer left
}

func newBoard() *board {
	now := time.Now()
	return &board{opened: make(chan struct{}, 1), replaced: make(chan struct{}), left: now,
		picture: &picture{link: link{State: linkConnecting, Since: now.UnixMilli()}}}
}

// current returns the newest picture, and a channel that is closed when there is a newer one.
func (b *board) current() (*picture, <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.picture, b.replaced
}

// show replaces the picture, and fills in since when its link has had its state. s may be nil. Only
// the subscriber calls show.
func (b *board) show(l link, s *scene) {
	old, _ := b.current()
	p := &picture{link: l, scene: s}
	if p.link.Since = old.link.Since; l.State != old.link.State {
		p.link.Since = time.Now().UnixMilli()
	}
	if s == old.scene {
		p.tables = old.tables
	} else if s != nil {
		p.tables = s.tables()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.replaced)
	b.picture, b.replaced = p, make(chan struct{})
}

// watch counts a viewer until leave is called.
func (b *board) watch() (leave func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.viewers++
	chans.Notify(b.opened)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.viewers--
		b.left = time.Now()
	}
}

// linger is how long the cluster is followed while no page is open.
const linger = time.Minute

// deserted reports whether no page has been open for linger.
func (b *board) deserted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.viewers == 0 && time.Since(b.left) > linger
}
