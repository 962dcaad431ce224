package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// fleet describes a cluster of three managers and many nodes, which goes through these steps:
//   - The nodes join, 128 at a time and through all managers, until the leader shows all as ready.
//   - The services are created, until a manager shows all tasks as running. The CPU times cover the
//     same span. The memory is then the sum of the managers' proportional set sizes, and their idle
//     CPU time is that of the next 10 s.
//   - The leader gets SIGTERM, then all managers get SIGKILL and restart at once, and then the
//     leader gets SIGKILL. Each step ends when all nodes are ready. Tasks that have started beyond
//     those that the services need count as replaced.
//   - A node is removed, until its tasks have started on other nodes.
//   - The root is replaced, until the old root is distrusted and all nodes are ready. This step
//     fails if a task is replaced.
//   - In a connected fleet, 1,000 nodes fall silent, but at most a sixth. A new service gives all
//     nodes a large update. Then a node is removed, until all others have acknowledged that.
//
// In a connected fleet, the join and the start of the tasks each wait until all nodes have their
// network state.
//
// Each manager is a daemon in a process of its own. A fourth process holds all nodes, which make at
// most 128 handshakes at once. It collects its garbage before a leader is stopped or killed,
// because real nodes share no heap. The full size needs a limit of 20,000 open files.
//
//	make scale NODES=9997 PEERS='-alone -only large'
//	make scale NODES=13500 PEERS='-only ports'   # 9,000 nodes
type fleet struct {
	nodes     int
	namesakes bool // all nodes report the same host name
	// connected gives the nodes a network process, and spreads the tasks over connectedServices
	// services whose tasks have addresses. Otherwise there is one service.
	connected bool
	networks  bool // each service has a network of its own
	publish   bool // each service publishes a port on every node
}

const (
	tasksPerNode      = 10
	connectedServices = 10
)

// The rows of a fleet.
const (
	rowJoin = iota
	rowRun
	rowCPU
	rowNodesCPU
	rowMemory
	rowIdle
	rowStop
	rowRestart
	rowKill
	rowReplaced
	rowEvict
	rowPeak
	rowRotate
	// Only connected fleets have the remaining rows.
	rowPeers
	rowState
	rowBytes
	rowAgain
	rowRemoval
)

var fleetRows = []row{
	rowJoin:     {what: "all nodes join and are ready", unit: "s"},
	rowRun:      {what: "all tasks run", unit: "s"},
	rowCPU:      {what: "CPU of the managers for that", unit: "s"},
	rowNodesCPU: {what: "CPU of the nodes for that", unit: "s"},
	rowMemory:   {what: "memory of the three managers", unit: "MiB"},
	rowIdle:     {what: "CPU of the idle managers", unit: "% of a core"},
	rowStop:     {what: "leader stopped: all nodes are ready", unit: "s"},
	rowKill:     {what: "leader killed: all nodes are ready", unit: "s"},
	rowRestart:  {what: "all managers killed: all nodes are ready", unit: "s"},
	rowReplaced: {what: "tasks replaced so far", unit: "tasks"},
	rowEvict:    {what: "node removed: its tasks run on others", unit: "s"},
	rowPeak:     {what: "most memory of one manager so far", unit: "MiB"},
	rowRotate:   {what: "the root is replaced", unit: "s"},
	rowPeers:    {what: "all nodes join and know their peers", unit: "s"},
	rowState:    {what: "all tasks run and all nodes have their network state", unit: "s"},
	rowBytes:    {what: "sent to each node for that", unit: "kB"},
	rowAgain:    {what: "sent to each node in the three failovers", unit: "kB"},
	rowRemoval:  {what: "node removed beside silent nodes: all others have acknowledged", unit: "s"},
}

// scaleWorks returns the measurements of `make scale`. The large fleets have the given number of
// nodes, those with networks two thirds as many, and the small fleet a tenth.
func scaleWorks(s sizes, nodes int) []work {
	small, fewer := max(2, nodes/10), max(3, nodes*2/3)
	return []work{
		fleet{nodes: small}.work(s, "small", ""),
		fleet{nodes: nodes}.work(s, "large", ""),
		fleet{nodes: nodes, namesakes: true}.work(s, "namesakes", " of one name"),
		fleet{nodes: nodes, connected: true}.work(s, "no-ports", ", 10 services"),
		fleet{nodes: nodes, connected: true, publish: true}.work(s, "ports-alone", ", 10 published ports"),
		fleet{nodes: fewer, connected: true, networks: true}.work(s, "networks", ", 10 networks"),
		fleet{nodes: fewer, connected: true, networks: true, publish: true}.work(s, "ports", ", 10 networks and ports"),
	}
}

func (f fleet) work(s sizes, name, kind string) work {
	w := work{name: name, long: true, by: []string{first}, rows: slices.Clone(fleetRows)}
	if !f.connected {
		w.rows = w.rows[:rowPeers]
	}
	for i := range w.rows {
		w.rows[i].what = fmt.Sprintf("%s nodes%s: %s", commas(f.nodes), kind, w.rows[i].what)
	}
	// SwarmKit's simulated nodes have no networks, and renew no certificates.
	if f == (fleet{nodes: f.nodes}) {
		w.by = append(w.by, "swarmkit")
		for i := range rowRotate {
			w.rows[i].against = "swarmkit"
		}
	}
	w.do = func(ctx context.Context, by, dir string, add func(int, float64)) error {
		c, err := newCluster(ctx, by, dir, 3)
		if err != nil {
			return err
		}
		defer c.close()
		return (&fleetRun{fleet: f, c: c, add: add, settle: s.settle, skip: s.skip}).run(ctx)
	}
	return w
}

// fleetRun is one measurement of a fleet.
type fleetRun struct {
	fleet
	c      *cluster
	add    func(row int, value float64)
	settle time.Duration
	leader *managerProcess
	peak   float64  // in bytes
	skip   []string // names of steps
	sent   int      // bytes of network state, up to the last call of awaitState
}

// fleetPeriod is how often a manager is asked during a step. Each answer counts all tasks.
const fleetPeriod = 100 * time.Millisecond

func (r *fleetRun) run(ctx context.Context) error {
	r.leader = r.c.managers[0]
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"join", r.join}, {"run", r.start}, {"idle", r.idle},
		{"stop", func(ctx context.Context) error { return r.lose(ctx, rowStop, (*managerProcess).stop) }},
		// This step gives the stopped manager its share of the nodes again.
		{"restart", r.restartAll},
		{"kill", func(ctx context.Context) error { return r.lose(ctx, rowKill, (*managerProcess).kill) }},
		{"count", r.countReplaced}, {"evict", r.evict}, {"rotate", r.rotate}, {"silence", r.evictBesideSilence},
	} {
		if slices.Contains(r.skip, step.name) {
			continue
		}
		err := step.do(ctx)
		r.c.saveProfiles(step.name)
		if err != nil {
			return fmt.Errorf("step %s: %w", step.name, err)
		}
		for _, m := range r.c.managers {
			peak, err := procBytes(m.cmd.Process.Pid, "status", "VmHWM:")
			if err != nil {
				return err
			}
			r.peak = max(r.peak, peak)
		}
	}
	return nil
}

func (r *fleetRun) join(ctx context.Context) error {
	args := JoinArgs{Nodes: r.nodes, Clients: 128, Open: true, Namesakes: r.namesakes, Networks: r.connected}
	for _, m := range r.c.managers {
		args.Addresses = append(args.Addresses, m.cfg.Listen)
	}
	start := time.Now()
	if _, err := r.c.joinWith(ctx, args); err != nil {
		return err
	}
	if err := r.timeReady(ctx, rowJoin, start); err != nil || !r.connected {
		return err
	}
	done, _, err := r.awaitState(ctx, Wanted{Peers: r.nodes})
	if err == nil {
		r.add(rowPeers, done.Sub(start).Seconds())
	}
	return err
}

// timeReady waits until every node has a session and the leader knows of it. It adds the time since
// start to the row.
func (r *fleetRun) timeReady(ctx context.Context, row int, start time.Time) error {
	err := await(ctx, "all nodes are ready", fleetPeriod, func(ctx context.Context) (bool, error) {
		if n, err := r.c.nodes.counts(); err != nil || n.Sessions < r.c.joined {
			return false, errors.Join(err, fmt.Errorf("%d nodes have a session", n.Sessions))
		}
		s, err := r.leader.op.state(ctx)
		if i := slices.IndexFunc(r.c.managers, func(m *managerProcess) bool { return m.cfg.Hostname == s.leader && m.cmd != nil }); i >= 0 {
			r.leader = r.c.managers[i]
			return s.workers == r.c.joined, err
		}
		return false, err
	})
	if err == nil {
		r.add(row, time.Since(start).Seconds())
	}
	return err
}

func (r *fleetRun) managersCPU() (sum time.Duration) {
	for _, m := range r.c.managers {
		sum += processCPU(m.cmd.Process.Pid)
	}
	return sum
}

func (r *fleetRun) start(ctx context.Context) (err error) {
	tasks, nodesPID := r.nodes*tasksPerNode, r.c.nodes.cmd.Process.Pid
	start, managers, nodes := time.Now(), r.managersCPU(), processCPU(nodesPID)
	var id string
	if !r.connected {
		id, err = r.leader.op.create(ctx, "fleet", tasks, "")
	}
	for i := 0; r.connected && i < connectedServices && err == nil; i++ {
		err = r.leader.op.(wardenOp).createConnected(ctx, i, tasks/connectedServices, r.networks, r.publish)
	}
	if err != nil {
		return err
	}
	if err := r.c.awaitRunning(ctx, id, tasks, fleetPeriod); err != nil {
		return err
	}
	r.add(rowRun, time.Since(start).Seconds())
	r.add(rowCPU, (r.managersCPU() - managers).Seconds())
	r.add(rowNodesCPU, (processCPU(nodesPID) - nodes).Seconds())
	var memory float64
	for _, m := range r.c.managers {
		resident, err := procBytes(m.cmd.Process.Pid, "smaps_rollup", "Pss:")
		if err != nil {
			return err
		}
		memory += resident
	}
	r.add(rowMemory, memory/(1<<20))
	if !r.connected {
		return nil
	}
	done, kB, err := r.awaitState(ctx, r.wanted())
	if err == nil {
		r.add(rowState, done.Sub(start).Seconds())
		r.add(rowBytes, kB)
	}
	return err
}

func (r *fleetRun) idle(ctx context.Context) error {
	before := r.managersCPU()
	if err := pause(ctx, r.settle); err != nil {
		return err
	}
	r.add(rowIdle, 100*(r.managersCPU()-before).Seconds()/r.settle.Seconds())
	return nil
}

// lose ends the leader, and starts it again once all nodes are ready without it.
func (r *fleetRun) lose(ctx context.Context, row int, end func(*managerProcess)) error {
	i := slices.Index(r.c.managers, r.leader)
	if err := r.c.nodes.collect(); err != nil {
		return err
	}
	start := time.Now()
	end(r.leader)
	r.leader = r.c.managers[(i+1)%len(r.c.managers)]
	if err := awaitWrite(ctx, r.leader); err != nil {
		return err
	}
	if err := r.timeReady(ctx, row, start); err != nil {
		return err
	}
	return r.revive(ctx, i)
}

// revive starts managers that have ended, and waits until all managers serve.
func (r *fleetRun) revive(ctx context.Context, which ...int) error {
	for _, i := range which {
		cfg := r.c.managers[i].cfg
		cfg.Again, cfg.Join, cfg.Token = true, "", "" // SwarmKit would wait to join again.
		m, _, err := spawnManager(cfg)
		if err != nil {
			return err
		}
		r.c.managers[i] = m
		if err := m.dial(); err != nil {
			return err
		}
	}
	for _, m := range r.c.managers {
		if err := awaitWrite(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

var probes atomic.Int64

// awaitWrite waits until a secret that is written through the manager is committed.
func awaitWrite(ctx context.Context, m *managerProcess) error {
	return await(ctx, m.cfg.Hostname+" takes a write", fleetPeriod, func(ctx context.Context) (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		_, err := m.op.write(ctx, fmt.Sprint("probe-", probes.Add(1)))
		return err == nil, err
	})
}

func (r *fleetRun) restartAll(ctx context.Context) error {
	if err := r.c.nodes.collect(); err != nil {
		return err
	}
	start := time.Now()
	for _, m := range r.c.managers {
		m.cmd.Process.Kill()
	}
	for _, m := range r.c.managers {
		m.kill()
	}
	if err := r.revive(ctx, 0, 1, 2); err != nil {
		return err
	}
	r.leader = r.c.managers[0]
	if err := r.timeReady(ctx, rowRestart, start); err != nil {
		return err
	}
	return pause(ctx, r.settle/2)
}

// countReplaced counts the tasks that were started beyond those of the service. Every node has
// tasks, so a node that was taken for down shows here.
func (r *fleetRun) countReplaced(ctx context.Context) error {
	if err := pause(ctx, r.settle/2); err != nil {
		return err
	}
	n, err := r.c.nodes.counts()
	if err != nil {
		return err
	}
	r.add(rowReplaced, float64(n.Starts-r.nodes*tasksPerNode))
	if !r.connected {
		return nil
	}
	_, kB, err := r.awaitState(ctx, r.wanted())
	if err == nil {
		r.add(rowAgain, kB)
	}
	return err
}

func (r *fleetRun) evict(ctx context.Context) error {
	var victim Victim
	before, err := r.c.nodes.counts()
	if err = errors.Join(err, r.c.nodes.client.Call("Nodes.Victim", 0, &victim)); err != nil {
		return err
	}
	start := time.Now()
	if err := r.leader.op.evict(ctx, victim.ID); err != nil {
		return err
	}
	r.c.joined--
	if err := await(ctx, "the tasks of the removed node run on others", pollPeriod, func(context.Context) (bool, error) {
		n, err := r.c.nodes.counts()
		return n.Starts >= before.Starts+victim.Tasks, err
	}); err != nil {
		return err
	}
	r.add(rowEvict, time.Since(start).Seconds())
	r.add(rowPeak, r.peak/(1<<20))
	return nil
}

// rotate replaces Warden's root, and fails if a task is replaced meanwhile.
func (r *fleetRun) rotate(ctx context.Context) error {
	op, ok := r.leader.op.(wardenOp)
	before, err := r.c.nodes.counts()
	if !ok || err != nil {
		return err
	}
	start := time.Now()
	if err := op.rotateRoot(ctx); err != nil {
		return err
	}
	if err := r.timeReady(ctx, rowRotate, start); err != nil {
		return err
	}
	n, err := r.c.nodes.counts()
	if err == nil && n.Starts != before.Starts {
		return fmt.Errorf("%d tasks were replaced", n.Starts-before.Starts)
	}
	return err
}
