package stats

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/docker/go-units"

	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
)

// grouping says what one row of the table stands for.
type grouping int

const (
	byTask grouping = iota
	byService
	byNode
)

// figure is a sum over tasks. It is known if at least one task has reported a value.
type figure struct {
	sum   float64
	known bool
}

func add[N uint64 | float64](f *figure, n *N) {
	if n != nil {
		f.sum, f.known = f.sum+float64(*n), true
	}
}

// text formats the figure, or returns a dash.
func (f figure) text(format func(float64) string) string {
	if !f.known {
		return "-"
	}
	return format(f.sum)
}

func percent(cores float64) string { return fmt.Sprintf("%.1f%%", 100*cores) }
func whole(n float64) string       { return strconv.FormatFloat(n, 'f', 0, 64) }
func perSecond(bytes float64) string {
	return units.HumanSizeWithPrecision(math.Round(bytes), 3) + "/s"
}

// row adds up the tasks of one line of the table.
type row struct {
	id, name, service string
	node              *api.NodeUsage // nil for a service
	tasks, measured   int
	limited           int // tasks with a memory limit

	cores, memory, limit, kills, processes, read, written, received, sent figure
}

func (r *row) add(t *api.TaskUsage, rates api.UsageRates) {
	if r.tasks++; t.Measured() {
		r.measured++
	}
	if t.MemoryLimitBytes != nil {
		r.limited++
	}
	add(&r.cores, rates.Cores)
	add(&r.memory, t.MemoryBytes)
	add(&r.limit, t.MemoryLimitBytes)
	add(&r.kills, t.MemoryKills)
	add(&r.processes, t.Processes)
	add(&r.read, rates.DiskRead)
	add(&r.written, rates.DiskWritten)
	add(&r.received, rates.Received)
	add(&r.sent, rates.Sent)
}

// rowsOf returns the sorted rows of the sample now. last is the previous sample, or nil. Pure.
func rowsOf(by grouping, now, last sample) []*row {
	rows := map[string]*row{}
	rowOf := func(r row) *row {
		if rows[r.id] == nil {
			rows[r.id] = &r
		}
		return rows[r.id]
	}
	for id, n := range now {
		var r *row
		if by == byNode {
			r = rowOf(row{id: id, name: cmp.Or(n.GetHostname(), id), node: n})
		}
		for _, t := range n.GetTasks() {
			switch by {
			case byTask:
				r = rowOf(row{id: t.GetTaskId(), name: t.GetName(), service: t.GetServiceName(), node: n})
			case byService:
				r = rowOf(row{id: t.GetServiceId(), name: t.GetServiceName()})
			}
			r.add(t, n.Rates(last[id], t.GetTaskId()))
		}
	}
	return slices.SortedFunc(maps.Values(rows), func(a, b *row) int {
		// web.9 comes before web.10.
		if by == byTask && a.service == b.service && len(a.name) != len(b.name) {
			return cmp.Compare(len(a.name), len(b.name))
		}
		return cmp.Or(cmp.Compare(a.service, b.service), cmp.Compare(a.name, b.name), cmp.Compare(a.id, b.id))
	})
}

// table returns the table of a sample.
func (w *watch) table(now, last sample) ui.Listing {
	var rows []ui.Row
	for _, r := range rowsOf(w.rows, now, last) {
		cells := ui.Row{"ID": r.id, "Name": r.name, "Tasks": strconv.Itoa(r.tasks),
			"CPU": r.cores.text(percent), "Memory": r.memory.text(units.BytesSize), "PIDs": r.processes.text(whole),
			"DiskRead": r.read.text(perSecond), "DiskWrite": r.written.text(perSecond),
			"NetIn": r.received.text(perSecond), "NetOut": r.sent.text(perSecond), "MemoryKills": r.kills.text(whole)}
		if !w.noTrunc {
			cells["ID"] = ui.ShortID(r.id)
		}
		if r.measured < r.tasks {
			cells["Tasks"] = fmt.Sprintf("%d of %d", r.measured, r.tasks)
		}
		outOf := func(field, limit string) { cells[field] = fmt.Sprint(cells[field], " / ", limit) }
		switch {
		case w.rows == byNode && r.node.GetMemoryBytes() > 0:
			outOf("CPU", whole(float64(r.node.GetNanoCpus())/1e7)+"%")
			outOf("Memory", units.BytesSize(float64(r.node.GetMemoryBytes())))
		case r.limit.known && r.limited == r.measured:
			outOf("Memory", r.limit.text(units.BytesSize))
		}
		if w.rows == byTask {
			cells["Node"] = cmp.Or(r.node.GetHostname(), r.node.GetNodeId())
			delete(cells, "Tasks")
		}
		rows = append(rows, cells)
	}
	if w.rows == byTask {
		return ui.Listing{Rows: ui.RowsOf(rows),
			Fields: []string{"ID", "Name", "Node", "CPU", "Memory", "PIDs", "DiskRead", "DiskWrite", "NetIn", "NetOut", "MemoryKills"},
			Shown:  []string{"Name", "Node", "CPU", "Memory", "PIDs", "DiskRead", "DiskWrite", "NetIn", "NetOut"}}
	}
	return ui.Listing{Rows: ui.RowsOf(rows),
		Fields: []string{"ID", "Name", "Tasks", "CPU", "Memory", "PIDs", "DiskRead", "DiskWrite", "NetIn", "NetOut", "MemoryKills"},
		Shown:  []string{"Name", "Tasks", "CPU", "Memory", "PIDs", "DiskRead", "DiskWrite", "NetIn", "NetOut"}}
}
