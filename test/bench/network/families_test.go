package network

import (
	"maps"
	"slices"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// site is a cluster whose second worker runs a server with a published port.
type site struct {
	manager, passing, serving *bed.Host
	task                      place
}

// newSite makes a site whose hosts have both families. The hosts' names begin with name.
func newSite(b *testing.B, all *bed.Bed, equip func(...*bed.Host), name string, options ...bed.Option) site {
	hosts := all.Hosts([]string{name + "-m", name + "-w1", name + "-w2"}, append(options, bed.WithIPv6())...)
	all.Form(hosts[:1], hosts[1:])
	equip(hosts[1:]...)
	s := site{manager: hosts[0], passing: hosts[1], serving: hosts[2]}
	s.manager.Ctl("network", "create", "inner")
	createService(s.manager, "web", s.serving, "--publish", "80:"+port)
	s.task, _ = server(b, s.serving, "web", "10.")
	return s
}

// paths returns the ways between the site and an outside host, by name.
func (s site) paths(outside *bed.Host, f bed.Family) map[string]path {
	return map[string]path{
		"ToTheTasksNode":     {place{host: outside}, s.serving.At(f, 80)},
		"ThroughAnotherNode": {place{host: outside}, s.passing.At(f, 80)},
		"FromTheTask":        {s.task, outside.At(f, 80)},
	}
}

// newOutside returns a client that also runs a server.
func newOutside(b *testing.B, all *bed.Bed, equip func(...*bed.Host)) *bed.Host {
	h := all.Client("outside")
	equip(h)
	if out, err := h.Run("sh", "-c", loadPath+" serve "+port+" outside >/dev/null 2>&1 </dev/null &"); err != nil {
		b.Fatalf("starting the outside server: %v\n%s", err, out)
	}
	return h
}

// eachBeside measures each path in turns with the other path of the same name.
func eachBeside(b *testing.B, own, others map[string]path, name string) {
	for _, way := range slices.Sorted(maps.Keys(own)) {
		b.Run(way, func(b *testing.B) {
			own[way].await(b)
			others[way].await(b)
			beside(b, own[way], others[way], name)
		})
	}
}

// BenchmarkIPv6 compares IPv6 with IPv4 on the same hosts, in a zone that allows both.
func BenchmarkIPv6(b *testing.B) {
	all, equip := newBed(b)
	outside := newOutside(b, all, equip)
	s := newSite(b, all, equip, "both")
	s.manager.Ctl("zone", "update", "--ipv6", "allow", "default")
	eachBeside(b, s.paths(outside, bed.IPv6), s.paths(outside, bed.IPv4), "IPv4")
}

// BenchmarkWithoutIPv6 compares a zone that forbids IPv6 with a cluster of release 0.5.
func BenchmarkWithoutIPv6(b *testing.B) {
	all, equip := newBed(b)
	outside := newOutside(b, all, equip)
	present := newSite(b, all, equip, "present")
	released := newSite(b, all, equip, "released", bed.WithPrograms(testcluster.Released(b, "fbd58ea8")))
	eachBeside(b, present.paths(outside, bed.IPv4), released.paths(outside, bed.IPv4), "0.5")
}
