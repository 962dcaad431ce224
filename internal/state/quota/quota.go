// Package quota counts what each zone asks of the cluster, and decides whether a change may ask for
// more. It is pure, and leaves storing the limits and calling it to package state.
//
// A zone's use depends only on the records that exist, so a replica that has loaded a snapshot
// agrees with one that has applied the log. It counts what specs ask for, and never the tasks that
// exist, so no quota refuses the orchestrator a task. Volumes that tasks create count towards the
// use, but no quota refuses them; see [Ledger.KeepsLabels].
//
// All replicas must count and decide alike. A change of this package's rules needs a higher
// warden.ApplyVersion.
package quota

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
)

// A Resource is something that a quota limits.
type Resource int

// The resources, in the order in which lists show them.
const (
	Services Resource = iota
	Tasks
	CPUs   // billionths of a processor
	Memory // bytes
	Stored // bytes of the replicated state
	Addresses
	Ports

	// These count the tasks that reserve no CPU, or no memory. A zone that limits the resource
	// allows no further such task.
	tasksWithoutCPUs
	tasksWithoutMemory
	resources
)

// Names has the name of each quota, by Resource.
var Names = []string{"services", "tasks", "cpus", "memory", "stored", "addresses", "ports"}

const (
	// None is the limit that allows any use.
	None = -1
	// LimitMax is the highest limit, 256 TiB less a byte. One service counts at most LimitMax+1, so
	// that no sum overflows.
	LimitMax = 1<<48 - 1
)

// Defaults returns the default quotas of a new cluster. The largest measured cluster has 100,000
// tasks and stores 44 MiB.
func Defaults() map[string]int64 {
	return map[string]int64{Tasks.String(): 250_000, Stored.String(): 1 << 30}
}

// Named returns the resource that has the name. Errors: CodeInvalid.
func Named(name string) (Resource, error) {
	if i := slices.Index(Names, name); i >= 0 {
		return Resource(i), nil
	}
	return 0, warden.Errorf(warden.CodeInvalid, "", "there is no quota %q; the quotas are %s", warden.Clip(name), strings.Join(Names, ", "))
}

// String returns the name of the resource's quota.
func (r Resource) String() string { return Names[r] }

// Format returns an amount as people read it, such as "12", "0.5" or "1.5GiB".
func (r Resource) Format(n int64) string {
	switch r {
	case CPUs:
		return strconv.FormatFloat(float64(n)/1e9, 'f', -1, 64)
	case Memory, Stored:
		v, unit := float64(n), "B"
		for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
			if v >= 1024 {
				v, unit = v/1024, larger
			}
		}
		return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(v, 'f', 2, 64), "0"), ".") + unit
	}
	return strconv.FormatInt(n, 10)
}

// Text returns the use and the limit as in "8/10", or the use alone if there is no limit.
func Text(u *api.QuotaUse) string {
	r, _ := Named(u.GetName()) // A quota of a newer manager is shown as a count.
	if u.Limit == nil {
		return r.Format(u.GetUsed())
	}
	return r.Format(u.GetUsed()) + "/" + r.Format(u.GetLimit())
}

// Near reports whether nine tenths of a limit are used.
func Near(u *api.QuotaUse) bool {
	return u.Limit != nil && u.GetUsed() > 0 && u.GetUsed() >= u.GetLimit()-u.GetLimit()/10
}

// Limit returns the zone's limit for the resource, or None. A nil zone stands for the secrets and
// configs without zones.
func Limit(c *api.Cluster, z *api.Zone, r Resource) int64 {
	if c.GetApplyVersion() < warden.QuotasVersion {
		return None
	}
	if n, ok := z.GetQuotas()[r.String()]; ok {
		return max(n, None)
	}
	if n, ok := c.GetDefaultQuotas()[r.String()]; ok {
		return max(n, None)
	}
	return None
}

// Check refuses an unknown name and a limit that is out of range. Errors: CodeInvalid.
func Check(limits map[string]int64) error {
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		r, err := Named(name)
		if err != nil {
			return err
		}
		if n := limits[name]; n < None || n > LimitMax {
			return warden.Errorf(warden.CodeInvalid, "", "the quota %s must be at least 0 and below %s", name, r.Format(LimitMax+1))
		}
	}
	return nil
}

// Changed returns a copy of the limits with the change, which may be nil. Errors: CodeInvalid.
func Changed(limits map[string]int64, c *api.QuotaChange) (map[string]int64, error) {
	next := map[string]int64{}
	maps.Copy(next, limits)
	for _, name := range c.GetRemove() {
		if _, err := Named(name); err != nil {
			return nil, err
		}
		delete(next, name)
	}
	maps.Copy(next, c.GetSet())
	return next, Check(c.GetSet())
}

// Entries returns the limits for the audit log, such as "tasks=100" and "stored=none".
func Entries(limits map[string]int64) (entries []string) {
	for _, name := range Names {
		if n, ok := limits[name]; ok && n < 0 {
			entries = append(entries, name+"=none")
		} else if ok {
			entries = append(entries, name+"="+strconv.FormatInt(n, 10))
		}
	}
	return entries
}

// HowToRaise returns the command that changes a limit of the zone. The zone "" stands for the
// secrets and configs without zones.
func HowToRaise(zone, name string) string {
	if zone == "" {
		return "`wardenctl swarm update --default-quota " + name + "=LIMIT`"
	}
	return "`wardenctl zone update --quota " + name + "=LIMIT " + zone + "`"
}
