package agent

import (
	"context"
	"maps"
	"slices"
	"time"

	"warden/api"
	"warden/executor"
)

const (
	// namedBytesMax bounds the names of volumes in a description. A manager accepts a description
	// of up to 128 KiB.
	namedBytesMax = 64 << 10
	// statedMax bounds the volumes in a statement, so that their names take about a megabyte at
	// most.
	statedMax = 4096
	// listPeriod is how long a session keeps its list of the node's volumes.
	listPeriod = 10 * time.Second
	// missingPeriod is how often a task looks for a missing volume.
	missingPeriod = time.Second
)

// volumeList is the list of volumes that a session puts into the node's descriptions.
type volumeList struct {
	named []*api.ClaimedVolume
	read  time.Time
}

// addTo returns d with the node's volumes. It reads the disk at most once in listPeriod.
func (l *volumeList) addTo(a *Agent, d *api.NodeDescription) *api.NodeDescription {
	if l.read.IsZero() || time.Since(l.read) >= listPeriod {
		l.named, l.read = a.namedVolumes(), time.Now()
	}
	if len(l.named) > 0 {
		d = api.Shallow(d)
		d.Volumes = l.named
	}
	return d
}

// stateVolumes adds the volumes of a guarded node to its statement.
func (a *Agent) stateVolumes(s *api.NodeStatement) {
	folders, able := a.cfg.Executor.(volumeFolders)
	if !able {
		return
	}
	zones, complete := folders.MountsNode().Inventory(guardedCluster)
	maps.DeleteFunc(zones, func(_, zone string) bool { return zone != s.Zone && zone != "" })
	if complete && len(zones) <= statedMax {
		s.Volumes, s.AllVolumes = slices.Sorted(maps.Keys(zones)), true
	}
}

// namedVolumes returns the node's volumes by name, as many as fit into namedBytesMax.
func (a *Agent) namedVolumes() (named []*api.ClaimedVolume) {
	lister, able := a.cfg.Executor.(executor.VolumeLister)
	if !able {
		return nil
	}
	cluster := a.cfg.ClusterID
	if a.cfg.Guard != nil {
		cluster = guardedCluster
	}
	zones, room := lister.ListVolumes(cluster), namedBytesMax
	for _, name := range slices.Sorted(maps.Keys(zones)) {
		const framing = 12
		zone := reportable(zones[name])
		if room -= len(name) + len(zone) + framing; room < 0 {
			break
		}
		named = append(named, &api.ClaimedVolume{Name: name, Zone: zone})
	}
	return named
}

// awaitExpected waits while the node lacks a volume that earlier tasks have used here, and reports
// that volume. The wait ends when the directory is back, or when the managers have recorded the
// loss and stop expecting the volume. It returns false if the task is told to stop or ctx ends.
func (t *task) awaitExpected(ctx context.Context) bool {
	lister, able := t.a.cfg.Executor.(executor.VolumeLister)
	for able {
		t.a.mu.Lock()
		record := t.record
		t.a.mu.Unlock()
		missing := ""
		for name := range record.Volumes() {
			if missing == "" && slices.Contains(record.GetExpectedVolumes(), name) && !lister.HasVolume(name) {
				missing = name
			}
		}
		if t.reportMissing(missing); missing == "" {
			break
		}
		select {
		case <-time.After(missingPeriod):
		case <-t.stop:
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// reportMissing puts the name of a missing volume into the task's status, or takes it out.
func (t *task) reportMissing(name string) {
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	if t.status.GetMissingVolume() == name || t.status.GetState() > api.TaskState_TASK_ACCEPTED {
		return
	}
	t.status = &api.TaskStatus{State: api.TaskState_TASK_ACCEPTED, Message: "accepted", MissingVolume: name, TimeNs: time.Now().UnixNano()}
	if name != "" {
		t.status.Message = "volume " + name + " is missing on this node: bring its folder back, or see `wardenctl status`"
		t.a.cfg.Logger.Warn("a volume that earlier tasks have used is missing", "task_id", t.id, "volume", name)
	}
	t.a.tell(t)
}
