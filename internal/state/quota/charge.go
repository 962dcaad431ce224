package quota

import (
	"cmp"
	"math/bits"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// This file says what each record costs its zones.

// smallSpec is the size of a spec that is far above the usual. A snapshot repeats the task spec in
// each task. The quota for tasks bounds the copies up to this size, and the rest counts as stored.
const smallSpec = 16 << 10

// most caps what one service counts, so that sums cannot overflow.
const most = LimitMax + 1

// amounts has an amount for each resource.
type amounts [resources]int64

// charge is what records cost a zone.
type charge struct {
	fixed   amounts
	perNode amounts // what global services ask for on each node of the zone
	nodes   int64
}

// add adds o if sign is 1, and subtracts it if sign is -1.
func (c *charge) add(o *charge, sign int64) {
	for r := range resources {
		c.fixed[r] += sign * o.fixed[r]
		c.perNode[r] += sign * o.perNode[r]
	}
	c.nodes += sign * o.nodes
}

// on returns the amount of a resource in a zone with so many nodes. An empty zone counts as one
// node.
func (c *charge) on(nodes int64, r Resource) int64 {
	return c.fixed[r] + times(c.perNode[r], uint64(max(1, nodes)), 1<<61)
}

// times returns n times count, within 0 and limit.
func times(n int64, count uint64, limit int64) int64 {
	if high, low := bits.Mul64(uint64(max(0, n)), count); high == 0 && low < uint64(limit) {
		return int64(low)
	}
	return limit
}

// stored returns what a record with so many bytes of content counts: the next whole KiB. The
// rounding pays for the record's fixed fields and index entries, and hides the exact length of
// values from viewers.
func stored(bytes int) int64 { return int64(bytes)&^1023 + 1024 }

func labelBytes(labels map[string]string) (n int) {
	for key, value := range labels {
		n += len(key) + len(value)
	}
	return n
}

// sizeOf returns the encoded size of a part of a stored spec. Ledger.Put has measured the spec, and
// stored records never change, so the size that protobuf has cached is right.
func sizeOf(m proto.Message) int { return proto.MarshalOptions{UseCachedSize: true}.Size(m) }

// asked returns what a spec asks for if it has so many replicas, apart from its own record.
func asked(spec *api.ServiceSpec, replicas uint64) (c charge) {
	if spec.GetRun().GetStopped() {
		c.fixed[Addresses] = virtualIPs(spec)
		return c
	}
	task, each := spec.GetTask(), c.perTask(spec)
	if spec.GetMode().Global() {
		replicas = 1
	}
	cpus, memory := reserved(spec)
	running := atOnce(spec, replicas)
	each[Tasks], each[CPUs], each[Memory] = times(1, replicas, most), times(cpus, running, most), times(memory, running, most)
	if cpus == 0 {
		each[tasksWithoutCPUs] = each[Tasks]
	}
	if memory == 0 {
		each[tasksWithoutMemory] = each[Tasks]
	}
	if task.OwnNetwork() {
		each[Addresses] = times(1, running, most)
	}
	if size := sizeOf(task); size > smallSpec {
		each[Stored] = times(stored(size-smallSpec), replicas, most)
	}
	c.fixed[Addresses] += virtualIPs(spec)
	c.fixed[Ports] = int64(len(spec.GetPorts()))
	return c
}

func virtualIPs(spec *api.ServiceSpec) int64 {
	if spec.GetEndpointMode() == api.EndpointMode_ENDPOINT_MODE_DNSRR {
		return 0
	}
	return int64(len(spec.GetTask().GetNetwork().GetNetworks()))
}

// mayReturn reports whether tasks with the previous spec may still start: the update is paused, or
// can roll back by itself.
func mayReturn(s *api.Service) bool {
	status := s.GetUpdateStatus()
	return s.GetPrevious() != nil && !status.GetRebalances() && !status.GetRenews() &&
		(status.GetState().Ongoing() || status.GetState().Paused())
}

// perTask returns the amounts in which the tasks of the spec count.
func (c *charge) perTask(spec *api.ServiceSpec) *amounts {
	if spec.GetMode().Global() {
		return &c.perNode
	}
	return &c.fixed
}

// reserved returns the CPU and memory that one task of the spec asks for. `docker run` has no flag
// that reserves CPU, so a limit stands in for a missing reservation.
func reserved(spec *api.ServiceSpec) (cpus, memory int64) {
	res := spec.GetTask().GetResources()
	return cmp.Or(res.GetReserveNanoCpus(), res.GetLimitNanoCpus()), cmp.Or(res.GetReserveMemoryBytes(), res.GetLimitMemoryBytes())
}

// atOnce returns how many tasks run at the same time, or for a global service on one node.
func atOnce(spec *api.ServiceSpec, replicas uint64) uint64 {
	switch {
	case spec.GetRun().GetStopped():
		return 0
	case spec.GetMode().Global():
		return 1
	case spec.GetMode().Job() && spec.GetMaxConcurrent() > 0:
		return min(replicas, spec.GetMaxConcurrent())
	}
	return replicas
}

func zoneOf(spec *api.ServiceSpec) string { return spec.GetTask().GetZone() }

// specBytes returns what the specs of a service count. The room for a previous spec is paid for in
// advance, so that an update needs none.
func specBytes(s *api.Service) int64 {
	own := stored(sizeOf(s.GetSpec()))
	return own + max(own, stored(sizeOf(s.GetPrevious().GetSpec())))
}

// serviceBill is what a service costs its zone, and the zone that it is leaving.
type serviceBill struct {
	zone, left string
	own, there charge
}

// fill writes what a service costs into an empty bill. Until an update has ended, each resource
// counts with the higher amount of the two specs, so that an automatic rollback needs no more. s
// may be nil.
func (b *serviceBill) fill(s *api.Service) {
	if s == nil {
		return
	}
	b.zone, b.own = zoneOf(s.Spec), asked(s.Spec, s.Spec.GetReplicas())
	if mayReturn(s) {
		was := asked(s.Previous.Spec, s.Spec.GetReplicas())
		was.fixed[tasksWithoutCPUs], was.fixed[tasksWithoutMemory] = 0, 0
		was.perNode[tasksWithoutCPUs], was.perNode[tasksWithoutMemory] = 0, 0
		if left := zoneOf(s.Previous.Spec); left != b.zone {
			b.left, b.there = left, was
		} else {
			for r := range resources {
				b.own.fixed[r], b.own.perNode[r] = max(b.own.fixed[r], was.fixed[r]), max(b.own.perNode[r], was.perNode[r])
			}
		}
	}
	if each, p := b.own.perTask(s.Spec), s.QuotaPeak; p != nil {
		each[CPUs], each[Memory] = max(each[CPUs], times(p.NanoCpus, p.Tasks, most)), max(each[Memory], times(p.MemoryBytes, p.Tasks, most))
	}
	b.own.fixed[Services] = 1
	b.own.fixed[Stored] += specBytes(s)
}

// VersionBytes returns what a version of a secret or config counts as stored.
func VersionBytes(v *api.SecretVersion) int64 {
	return stored(len(v.GetCiphertext()) + len(v.GetData()))
}

// noZone is the account of the secrets and configs that name no zone.
var noZone = []string{""}

// Payers returns the zones that a secret or config counts for. Each of them pays in full. The zone
// "" stands for the secrets and configs without zones.
func Payers(s *api.Secret) []string {
	if s != nil && len(s.Zones) == 0 {
		return noZone
	}
	return s.GetZones()
}

// cost is the amount of one resource that a record costs each of some zones.
type cost struct {
	zones    []string
	resource Resource
	amount   int64
}

// costOf returns the cost of any record but a service or node. A version or block whose owner does
// not exist costs nothing.
func costOf(record any, in Records) cost {
	switch r := record.(type) {
	case *api.Secret:
		return cost{Payers(r), Stored, stored(labelBytes(r.Labels))}
	case *api.SecretVersion:
		return cost{Payers(in.File(r.SecretId)), Stored, VersionBytes(r)}
	case *api.Network:
		return cost{r.Zones, Stored, stored(labelBytes(r.Labels) + labelBytes(r.Options))}
	case *api.AddressBlock:
		if p, err := netip.ParsePrefix(r.Prefix); err == nil && p.Addr().Is4() && r.NetworkId != "" {
			return cost{in.Network(r.NetworkId).GetZones(), Addresses, 1 << (32 - p.Bits())}
		}
	case *api.Volume:
		return cost{[]string{r.Zone}, Stored, stored(labelBytes(r.Labels))}
	case *api.CharterItem:
		size := len(r.Data)
		for _, signature := range r.Signatures {
			size += len(signature)
		}
		return cost{[]string{r.Zone}, Stored, stored(size)}
	}
	return cost{}
}

// Lacks reports whether the spec has tasks that name no amount of r, which is CPUs or Memory.
func Lacks(spec *api.ServiceSpec, r Resource) bool {
	c := asked(spec, spec.GetReplicas())
	switch r {
	case CPUs:
		return c.on(1, tasksWithoutCPUs) > 0
	case Memory:
		return c.on(1, tasksWithoutMemory) > 0
	}
	return false
}
