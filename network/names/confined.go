package names

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/sandbox"
	"warden/network"
	"warden/network/vetted"
)

// All calls of a Confined together wait at most waitMax for the child in each waitPeriod.
const (
	waitMax    = 2 * time.Second
	waitPeriod = 10 * time.Second
)

// Confined is like [Server], but answers in a confined child, which runs while a task is served.
// The program must have called [Main]; otherwise the child is only a goroutine. This process opens
// all sockets and reads from none. Queries wait in the sockets while a child is replaced.
//
// Update, Reserve and Stop return when the child has followed. They give up on a slow child after
// two seconds, and the change then takes effect later. Not safe for concurrent use.
type Confined struct {
	log      *slog.Logger
	outside  *resolvers
	children *sandbox.Supervisor
	// endSupply ends the supply of sockets to the child. Only the supervisor's goroutine uses it.
	endSupply func()

	mu      sync.Mutex    // guards the fields below; never held during a call to the child
	state   network.State // see mirror
	charter *api.PlaneCharter
	tasks   map[string]*served
	unsent  *news         // nil if the next child needs everything
	period  time.Time     // when the current waitPeriod began
	waited  time.Duration // in this period
}

type served struct {
	profile
	*sockets
}

// news is what the child has yet to learn.
type news struct {
	charter *api.PlaneCharter
	sets    []*api.NetworkSet
	tasks   map[string]*served // by ID; nil for a stopped task
}

// NewConfined returns a server that has no names and serves no task. The caller must close it.
func NewConfined(c Config) *Confined {
	return newConfined(c, sandbox.Timing{Answer: 5 * time.Second, Idle: 5 * time.Second})
}

func newConfined(config Config, timing sandbox.Timing) *Confined {
	c := &Confined{log: cmp.Or(config.Log, slog.New(slog.DiscardHandler)), outside: &resolvers{file: config.Resolvers, port: 53},
		state: network.State{Scopes: map[string]*network.Scope{}}, tasks: map[string]*served{}}
	c.children = sandbox.Supervise(program, c.log, timing, sandbox.Work{Needed: c.isNeeded, Feed: c.feed, Forget: c.forget})
	return c
}

// Update is like [Server.Update]. It keeps the messages of state, which must not change.
func (c *Confined) Update(state *network.State, d network.Delta) {
	if d.Settings {
		c.outside.egress.Store(state.Settings.EgressList())
	}
	if set := changes(state, d); d.Settings || len(set.Scopes) > 0 {
		c.change(func(n *news) {
			mirror(&c.state, set)
			n.sets = append(n.sets, set)
		})
	}
}

// Reserve keeps the server from forwarding the names that the charter reserves.
func (c *Confined) Reserve(charter *vetted.Charter) {
	part := charter.Names()
	c.change(func(n *news) { c.charter, n.charter = part, part })
}

// BarredResolvers is like [Server.BarredResolvers].
func (c *Confined) BarredResolvers() []netip.AddrPort { return c.outside.barred() }

// Serve is like [Server.Serve]. It need not wait for the child: the task's first queries wait in
// the sockets, and the child gets all earlier updates before it gets the sockets.
func (c *Confined) Serve(task *api.Task, netns string) error {
	id := task.GetId()
	if c.find(id) != nil {
		return nil
	}
	files, err := listen(task, netns, c.outside)
	if err != nil {
		return warden.Wrap("serving DNS to task "+id, err)
	}
	t := &served{profileOf(task, c.outside), files}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tasks[id] = t; c.unsent != nil {
		c.unsent.tasks[id] = t
	}
	c.children.Wake()
	return nil
}

// Stop is like [Server.Stop]. A hung child keeps the task's namespace until it is replaced.
func (c *Confined) Stop(taskID string) {
	c.change(func(n *news) {
		if t := c.tasks[taskID]; t != nil {
			t.close()
			delete(c.tasks, taskID)
			n.tasks[taskID] = nil
		}
	})
}

// Close ends the child, and stops serving all tasks.
func (c *Confined) Close() {
	c.children.Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.tasks {
		t.close()
	}
	clear(c.tasks)
}

// change calls record with c.mu held. If a child runs, change then waits for it to follow.
func (c *Confined) change(record func(*news)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unsent == nil {
		record(&news{tasks: map[string]*served{}})
		return
	}
	record(c.unsent)
	began := time.Now()
	if began.Sub(c.period) > waitPeriod {
		c.period, c.waited = began, 0
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitMax-c.waited)
	defer cancel()
	c.mu.Unlock()
	_ = c.children.Sync(ctx) // The supervisor replaces a child that fails, and reports it.
	c.mu.Lock()
	c.waited += time.Since(began)
}

func (c *Confined) find(taskID string) *served {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.tasks[taskID]
}

func (c *Confined) isNeeded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.tasks) > 0
}

func (c *Confined) forget() {
	if c.endSupply != nil {
		c.endSupply()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsent, c.endSupply = nil, nil
}

func (c *Confined) takeNews() *news {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.unsent
	if n == nil {
		n = &news{c.charter, []*api.NetworkSet{changes(&c.state, c.state.Everything())}, maps.Clone(c.tasks)}
	}
	c.unsent = &news{tasks: map[string]*served{}}
	return n
}

// feed sends the tasks last, so that the child answers no query before it knows the names.
func (c *Confined) feed(child *sandbox.Child) error {
	if c.endSupply == nil {
		if err := c.beginSupply(child); err != nil {
			return err
		}
	}
	n := c.takeNews()
	if n.charter != nil {
		if err := tellMessage(child, takeCharter, n.charter); err != nil {
			return err
		}
	}
	for _, set := range n.sets {
		if err := tellMessage(child, takeSet, set); err != nil {
			return err
		}
	}
	for id, t := range n.tasks {
		// The files are closed if the task was stopped meanwhile.
		if err := tellTask(child, id, t); err != nil && !errors.Is(err, sandbox.ErrFileClosed) {
			return err
		}
	}
	return nil
}

func tellTask(child *sandbox.Child, id string, t *served) error {
	if t == nil {
		return tell(child, stopTask, []byte(id))
	}
	data, err := json.Marshal(t.profile)
	if err != nil {
		return err
	}
	return tell(child, serveTask, data, t.udp, t.tcp)
}

func tellMessage(child *sandbox.Child, kind byte, m proto.Message) error {
	data, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return tell(child, kind, data)
}

// tell sends a request. The child gets one more second for each MiB.
func tell(child *sandbox.Child, kind byte, data []byte, files ...*os.File) error {
	defer func(usual time.Duration) { child.Timeout = usual }(child.Timeout)
	child.Timeout += time.Duration(len(data)>>20) * time.Second
	_, err := child.Call(sandbox.Message{Data: append([]byte{kind}, data...), Files: files})
	return err
}
