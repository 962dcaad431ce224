package dockerspec

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/container"

	"warden/api"
)

// Stats returns the container's usage in the form of Docker's API. now and before are two samples
// of its node, each with the container's task as the only one. before may be nil. If now is nil,
// the result is what an engine sends for a container that does not run. Pure.
func (c Container) Stats(name string, now, before *api.NodeUsage) container.StatsResponse {
	id, createdNs := c.Identity()
	stats := container.StatsResponse{ID: id, Name: name, OSType: "linux"}
	if now == nil {
		return stats
	}
	// Clients divide the growth of TotalUsage by the growth of SystemUsage, which is the time of
	// all processors together. SystemUsage counts from an hour before the container was created,
	// because it could overflow 64 bits if it counted from 1970.
	since := createdNs - int64(time.Hour)
	processors := uint64(max(1, (now.GetNanoCpus()+1e9-1)/1e9))
	cpu := func(n *api.NodeUsage) (time.Time, container.CPUStats) {
		return time.Unix(0, n.GetReadNs()).UTC(), container.CPUStats{CPUUsage: container.CPUUsage{TotalUsage: n.Tasks[0].GetCpuNanos()},
			SystemUsage: uint64(max(0, n.GetReadNs()-since)) * processors, OnlineCPUs: uint32(processors)}
	}
	if stats.Read, stats.CPUStats = cpu(now); before != nil {
		stats.PreRead, stats.PreCPUStats = cpu(before)
	}
	t := now.Tasks[0]
	stats.PidsStats.Current = t.GetProcesses()
	stats.MemoryStats = container.MemoryStats{Usage: t.GetMemoryBytes() + t.GetInactiveFileBytes(),
		Stats: map[string]uint64{"inactive_file": t.GetInactiveFileBytes()},
		Limit: cmp.Or(t.GetMemoryLimitBytes(), uint64(max(0, now.GetMemoryBytes())))}
	if t.DiskReadBytes != nil {
		stats.BlkioStats.IoServiceBytesRecursive = []container.BlkioStatEntry{
			{Op: "read", Value: t.GetDiskReadBytes()}, {Op: "write", Value: t.GetDiskWrittenBytes()}}
	}
	if t.ReceivedBytes != nil {
		stats.Networks = map[string]container.NetworkStats{"eth0": {RxBytes: t.GetReceivedBytes(), TxBytes: t.GetSentBytes()}}
	}
	return stats
}
