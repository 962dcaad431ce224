package rules

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden/api"
	"warden/network"

	"warden/test/wire"
)

// crowd returns a set with the given numbers of tasks and services. All tasks share one network,
// and every service publishes a port.
func crowd(tasks, services int) *api.NetworkSet {
	member := &api.NetworkScope{Id: red, Whole: true, Network: &api.Network{Id: red}}
	ports := &api.NetworkScope{Id: network.PortsScope("default"), Whole: true}
	for i := range services {
		id := fmt.Sprintf("service%018d", i)
		member.PutServices = append(member.PutServices, &api.ServiceEndpoint{ServiceId: id, VirtualIp: to4(0x0ac80000 + uint32(i)).String()})
		ports.PutServices = append(ports.PutServices, &api.ServiceEndpoint{ServiceId: id, Ports: []*api.PortConfig{
			{Protocol: api.Protocol_PROTOCOL_TCP, Published: uint32(20000 + i), Target: 80, Mode: api.PublishMode_PUBLISH_INGRESS},
		}})
	}
	for i := range tasks {
		member.PutTasks = append(member.PutTasks, crowdTask(i, services, true))
	}
	ports.PutTasks = member.PutTasks
	return &api.NetworkSet{
		Settings: &api.NetworkSettings{Zone: "default", Number: 1, Address: "10.192.0.1", Pools: []string{"10.192.0.0/12"}},
		Scopes:   []*api.NetworkScope{member, ports},
	}
}

func crowdTask(i, services int, ready bool) *api.TaskEndpoint {
	return &api.TaskEndpoint{
		TaskId: fmt.Sprintf("task%021d", i), ServiceId: fmt.Sprintf("service%018d", i%services), Address: to4(0x0ac10000 + uint32(i)).String(), Ready: ready,
	}
}

func crowded(b *testing.B, apply func(*Host, *network.State, network.Delta)) (*Host, *network.State) {
	wire.NeedRoot(b)
	h, err := New(Config{Netns: namespace(b)})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if h.cluster != nil { // BenchmarkLoad closes and clears its Host.
			h.Close()
		}
	})
	s := &network.State{}
	d, err := s.Take(crowd(100_000, 1000))
	if err != nil {
		b.Fatal(err)
	}
	apply(h, s, d)
	return h, s
}

func must(b testing.TB, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkLoad measures the first Apply of 100,000 tasks and 1,000 services.
func BenchmarkLoad(b *testing.B) {
	var spent cpu
	var memory int64
	for b.Loop() {
		b.StopTimer()
		crowded(b, func(h *Host, s *network.State, d network.Delta) {
			spent.begin()
			b.StartTimer()
			must(b, h.Apply(s, d, nil))
			b.StopTimer()
			spent.end()
			with := live()
			must(b, h.Close())
			*h = Host{}
			memory = with - live()
		})
		b.StartTimer()
	}
	spent.report(b)
	b.ReportMetric(float64(memory), "kept-B")
}

// live returns how many bytes of the heap are in use.
func live() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// BenchmarkChange measures toggling the readiness of one task among 100,000 tasks of 1,000
// services.
func BenchmarkChange(b *testing.B) {
	h, s := crowded(b, func(h *Host, s *network.State, d network.Delta) { must(b, h.Apply(s, d, nil)) })
	b.ResetTimer()
	var spent cpu
	spent.begin()
	for i := 0; b.Loop(); i++ {
		tasks := []*api.TaskEndpoint{crowdTask(4711, 1000, i%2 == 1)}
		d, err := s.Take(&api.NetworkSet{Scopes: []*api.NetworkScope{{Id: red, PutTasks: tasks}, {Id: network.PortsScope("default"), PutTasks: tasks}}})
		must(b, err)
		must(b, h.Apply(s, d, nil))
	}
	spent.end()
	spent.report(b)
}

// BenchmarkMend measures Mend after another program has changed a rule.
func BenchmarkMend(b *testing.B) {
	h, _ := crowded(b, func(h *Host, s *network.State, d network.Delta) { must(b, h.Apply(s, d, nil)) })
	b.ResetTimer()
	var spent cpu
	spent.begin()
	for b.Loop() {
		h.filter.generation, h.filter.nextLarge = 0, time.Time{}
		_, err := h.Mend(b.Context())
		must(b, err)
	}
	spent.end()
	spent.report(b)
}

// cpu accumulates CPU time, which does not depend on how busy the machine is.
type cpu struct{ user, system, begunUser, begunSystem int64 }

func (c *cpu) now() (user, system int64) {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u)
	return u.Utime.Nano(), u.Stime.Nano()
}

func (c *cpu) begin() { c.begunUser, c.begunSystem = c.now() }

func (c *cpu) end() {
	user, system := c.now()
	c.user += user - c.begunUser
	c.system += system - c.begunSystem
}

func (c *cpu) report(b *testing.B) {
	b.ReportMetric(float64(c.user)/float64(b.N), "user-ns/op")
	b.ReportMetric(float64(c.system)/float64(b.N), "kernel-ns/op")
}

// BenchmarkAttach measures attaching a task to a node that already has 1,000 tasks.
func BenchmarkAttach(b *testing.B) {
	h, _ := crowded(b, func(h *Host, s *network.State, d network.Delta) { must(b, h.Apply(s, d, nil)) })
	netns := namespace(b)
	attach := func(i int) {
		l := Local{TaskID: fmt.Sprint("t", i), Address: to4(0x0ac00100 + uint32(i)).String(), Networks: []string{red}}
		must(b, h.Attach(l, netns))
		// Rename the device, because the next task needs the same name in this namespace.
		within(b, netns, func() error {
			link, err := netlink.LinkByName(taskEnd)
			if err != nil {
				return err
			}
			return errors.Join(netlink.LinkSetDown(link), netlink.LinkSetName(link, fmt.Sprint("old", i)))
		})
	}
	for i := range 1000 {
		attach(i)
	}
	var spent cpu
	spent.begin()
	b.ResetTimer()
	for i := 1000; b.Loop(); i++ {
		attach(i)
	}
	spent.end()
	spent.report(b)
}

// BenchmarkCut measures the search for a removed task's connections among 1,000 and 10,000 other
// connections. The cost must grow at most linearly.
func BenchmarkCut(b *testing.B) {
	for _, open := range []int{1_000, 10_000} {
		b.Run(fmt.Sprint(open), func(b *testing.B) {
			c := &cutter{netns: namespace(b)}
			within(b, c.netns, func() error { return track(open) })
			b.ReportAllocs()
			b.ResetTimer()
			var spent cpu
			spent.begin()
			for b.Loop() {
				c.cut(sweep{gone: map[uint32]bool{0x0ac00001: true}})
				c.wait()
				must(b, c.lastErr)
			}
			spent.end()
			spent.report(b)
		})
	}
}

// track creates n conntrack entries from 10.193.0.0/16 to a task at 10.192.2.2.
func track(n int) error { return trackCalls(n, net.IPv4(10, 192, 2, 2), net.IPv4(10, 192, 2, 2)) }

// trackCalls is like track for connections that are sent to address and answered by task.
func trackCalls(n int, address, task net.IP) error {
	ct, err := netlink.NewHandle(unix.NETLINK_NETFILTER)
	if err != nil {
		return err
	}
	defer ct.Close()
	for i := range n {
		from := net.IPv4(10, 193, byte(i>>8), byte(i)).To4()
		if err := ct.ConntrackCreate(netlink.ConntrackTable, netlink.FAMILY_V4, &netlink.ConntrackFlow{
			FamilyType: unix.AF_INET, TimeOut: 600,
			Forward: netlink.IPTuple{SrcIP: from, DstIP: address.To4(), SrcPort: 4000, DstPort: 80, Protocol: unix.IPPROTO_UDP},
			Reverse: netlink.IPTuple{SrcIP: task.To4(), DstIP: from, SrcPort: 80, DstPort: 4000, Protocol: unix.IPPROTO_UDP},
		}); err != nil {
			return fmt.Errorf("connection %d: %w", i, err)
		}
	}
	return nil
}
