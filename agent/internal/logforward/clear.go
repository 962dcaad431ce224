package logforward

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// namesMax is the number of services that a warning names.
const namesMax = 5

// loss says that a destination may lack the last lines of a task.
type loss struct {
	destination string
	service     string // empty if it is not known
	reported    bool   // the destination has the gap
}

// Clear drops the queued lines and all that is known about tasks, in memory and on disk. It is for
// a node that leaves its cluster, and has released its tasks during a call of Hurry.
//
// Clear first sends the gaps of the unsent lines. They get new connections, because the old ones
// may be clogged. It waits for them until limit has passed or the dials have failed. It returns a
// warning for each destination that may lack lines.
func (f *Forwarder) Clear(limit time.Duration) (warnings []string) {
	defer f.file.save(f.state)
	f.mu.Lock()
	defer f.mu.Unlock()
	losses, tasks := f.cut, f.all()
	unsent := make([][]string, len(tasks)) // the destinations of each task
	for i, t := range tasks {
		for destination, fd := range t.feeds {
			if !fd.delivered.Load().Done {
				unsent[i] = append(unsent[i], destination)
			}
		}
	}
	if f.life != nil {
		f.dropQueues()
		f.await(f.life, limit, func() bool {
			return !slices.ContainsFunc(slices.Collect(maps.Values(f.links)), func(l *link) bool { return l.trouble() == "" })
		})
	}
	for i, t := range tasks {
		for _, destination := range unsent[i] {
			fd := t.feeds[destination]
			losses = append(losses, loss{destination, t.Service, fd != nil && fd.delivered.Load().Done})
		}
	}
	for _, t := range f.all() {
		for _, fd := range t.feeds {
			fd.cancel()
		}
	}
	for _, l := range f.links {
		l.cancel()
	}
	clear(f.links)
	clear(f.tasks)
	clear(f.gaps)
	f.removed, f.cut = nil, nil
	return describe(losses)
}

// describe returns a sentence for each destination of the losses, sorted.
func describe(losses []loss) (warnings []string) {
	services, unreported := map[string][]string{}, map[string]bool{}
	for _, l := range losses {
		services[l.destination] = append(services[l.destination], l.service)
		unreported[l.destination] = unreported[l.destination] || !l.reported
	}
	for _, destination := range slices.Sorted(maps.Keys(services)) {
		whose, names := "this node's tasks", slices.Compact(slices.Sorted(slices.Values(services[destination])))
		if names[0] != "" && len(names) <= namesMax {
			whose = "this node's tasks of " + strings.Join(names, ", ")
		}
		then := `Search the receiver for stream="gap" to see the periods`
		if unreported[destination] {
			then = "The node could not tell the receiver"
		}
		warnings = append(warnings, fmt.Sprintf("%s may lack the last lines of %s, and their logs are deleted. %s", destination, whose, then))
	}
	return warnings
}
