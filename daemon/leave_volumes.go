package daemon

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden/executor"
)

// volumesLeft warns of the volumes that a node takes along when it leaves the cluster.
func (d *Daemon) volumesLeft(clusterID string) []string {
	const shown = 10
	lister, able := d.cfg.Executor.(executor.VolumeLister)
	if !able {
		return nil
	}
	if d.dir.has(guardDir) {
		clusterID = "guarded"
	}
	names := slices.Sorted(maps.Keys(lister.ListVolumes(clusterID)))
	if len(names) == 0 {
		return nil
	}
	if len(names) > shown {
		names = append(names[:shown], fmt.Sprintf("and %d more", len(names)-shown))
	}
	return []string{"this host keeps the data of its volumes, and the tasks that need them wait until you remove the node: " + strings.Join(names, ", ")}
}
