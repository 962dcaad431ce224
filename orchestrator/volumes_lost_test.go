package orchestrator_test

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func mountsData(s *api.Service) { storetest.Mount(s, "data") }

func (b *bed) waitForLostVolumes(zone string) {
	b.t.Helper()
	z := api.Clone(b.s.View().Zone(zone))
	z.WaitForLostVolumes = true
	b.apply(store.Put(z, z.Meta.Version))
}

func (b *bed) acceptEmpty(service string) {
	b.t.Helper()
	b.apply(&api.Operation{Of: &api.Operation_DecideVolumes{DecideVolumes: &api.DecideVolumes{ServiceId: service}}})
}

// claim lets the node report a volume.
func (b *bed) claim(n *api.Node, name string) {
	b.t.Helper()
	d := api.Clone(n.Description)
	d.Volumes = []*api.ClaimedVolume{{Name: name, Zone: n.Zone}}
	b.apply(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: n.Id, Description: d}}})
}

func (b *bed) confirm(n *api.Node, name string) {
	b.t.Helper()
	b.apply(store.Put(&api.Volume{Id: store.VolumeID(n.Id, name), NodeId: n.Id, Name: name}, 0))
}

// wantLosses compares the service's losses with a text such as "1:data@a>b". That text means that
// slot 1 lost the volume data on node a, and got an empty volume on node b.
func (b *bed) wantLosses(service, want string) {
	b.t.Helper()
	var got []string
	for _, l := range b.s.View().Service(service).LostVolumes {
		got = append(got, fmt.Sprintf("%d:%s@%s>%s", l.Slot, l.Name, l.Hostname, l.ReplacedOn))
	}
	if strings.Join(got, " ") != want {
		b.t.Fatalf("the losses are %q, want %q", got, want)
	}
}

// wantHosts compares the nodes of the service's wanted tasks with a text such as "a b -". A "-"
// stands for a task without a node.
func (b *bed) wantHosts(service, want string) {
	b.t.Helper()
	b.later()
	var got []string
	for _, t := range b.wanted(service) {
		if got = append(got, b.s.View().Node(t.NodeId).GetHostname()); t.NodeId == "" {
			got[len(got)-1] = "-"
		}
	}
	if strings.Join(got, " ") != want {
		b.t.Fatalf("the tasks are on %q, want %q: %v", got, want, b.wanted(service))
	}
}

func (b *bed) moveNode(id, zone string) {
	b.t.Helper()
	b.changeNode(id, func(n *api.Node) { n.NextZone = zone })
	b.later()
	b.endAll()
	b.changeNode(id, func(n *api.Node) { n.Zone, n.LeafZone = zone, zone })
}

// Each way to lose a volume is recorded. The slot then starts empty or waits, as its zone says.
func TestEachLossIsRecorded(t *testing.T) {
	scale := func(b *bed, db string, replicas uint64) {
		b.changeService(db, func(s *api.Service) { s.Spec.Replicas = replicas })
		b.later()
		b.endAll()
		b.later()
	}
	for name, c := range map[string]struct {
		lose func(b *bed, a *api.Node, db string)
		to   string
	}{
		"the node is removed": {func(b *bed, a *api.Node, _ string) { b.evict(a.Id) }, "b"},
		"the node moves":      {func(b *bed, a *api.Node, _ string) { b.moveNode(a.Id, "pci") }, "b"},
		"the node of an idle service is removed": {func(b *bed, a *api.Node, db string) {
			scale(b, db, 0)
			b.evict(a.Id)
			scale(b, db, 1)
		}, "b"},
		"the service moves": {func(b *bed, _ *api.Node, db string) {
			b.changeService(db, func(s *api.Service) { s.Spec.Task.Zone = "pci" })
			b.later()
			b.endAll()
		}, "far"},
	} {
		for _, waits := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", waits), func(t *testing.T) {
				b, nodes := volumeBed(t, "a", "b")
				b.node("far", b.pci)
				if waits {
					b.waitForLostVolumes("default")
					b.waitForLostVolumes("pci")
				}
				db := b.service("db", 1, mountsData)
				b.wantHosts(db, "a")
				b.runAll(db)
				c.lose(b, nodes["a"], db)
				if waits {
					b.wantHosts(db, "-")
					b.wantLosses(db, "1:data@a>")
					if why := b.wanted(db)[0].Status.Message; !strings.Contains(why, "volume data was on node a") ||
						!strings.Contains(why, "`wardenctl service accept-empty db`") {
						t.Errorf("the task waits because %q, want the volume, its node and the command", why)
					}
				} else {
					b.wantHosts(db, c.to)
					b.runAll(db)
					// Only the store sets LostVolumes, so this change has no effect.
					b.changeService(db, func(s *api.Service) { s.LostVolumes = nil })
					b.wantLosses(db, "1:data@a>"+c.to)
				}
				b.acceptEmpty(db)
				b.wantHosts(db, c.to)
				b.wantLosses(db, "")
			})
		}
	}
}

// Only the slots that used a volume lose it. That includes the slot of another service that shares
// the volume, but neither replicas on other nodes nor global services. A volume whose name has a
// placeholder for the node counts as the same volume on the next node.
func TestWhoLosesAVolume(t *testing.T) {
	b, nodes := volumeBed(t, "a")
	db := b.service("db", 1, mountsData)
	b.wantHosts(db, "a")
	guest := b.service("guest", 1, mountsData)
	local := b.service("local", 1, func(s *api.Service) { storetest.Mount(s, "of-{{.Node.Hostname}}").Spec.Task.Templates = true })
	logs := b.service("logs", 0, func(s *api.Service) { storetest.Mount(s, "logs").Spec.Mode = api.ServiceMode_SERVICE_MODE_GLOBAL })
	b.wantHosts(guest, "a")
	b.node("b", b.token)
	b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 2 })
	b.wantHosts(db, "a b")
	b.evict(nodes["a"].Id)
	b.wantHosts(db, "b b")
	b.wantLosses(db, "1:data@a>b")
	b.wantLosses(guest, "1:data@a>b")
	b.wantLosses(local, "1:of-a@a>b")
	b.wantLosses(logs, "")
}

// A waiting slot goes on when its node returns to the zone. A slot that has got another volume
// meanwhile does not lose the old one a second time.
func TestANodeReturnsToItsZone(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	b.waitForLostVolumes("default")
	db := b.service("db", 1, mountsData)
	b.wantHosts(db, "a")
	b.moveNode(nodes["a"].Id, "pci")
	b.wantHosts(db, "-")
	b.moveNode(nodes["a"].Id, "default")
	b.wantHosts(db, "a")
	b.runAll(db)
	b.wantLosses(db, "")

	b.moveNode(nodes["a"].Id, "pci")
	b.acceptEmpty(db)
	b.wantHosts(db, "b")
	b.moveNode(nodes["a"].Id, "default")
	b.evict(nodes["a"].Id)
	b.wantLosses(db, "")
}

// An unconfirmed claim attracts no task. After the confirmation, the node gets the waiting slot
// whose data was on a host of the same name.
func TestAConfirmedClaimEndsALoss(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	b.waitForLostVolumes("default")
	db := b.service("db", 2, mountsData)
	b.wantHosts(db, "a b")
	b.evict(nodes["a"].Id)
	b.evict(nodes["b"].Id)
	again := b.node("b", b.token)
	b.claim(again, "data")
	b.wantHosts(db, "- -")
	b.confirm(nodes["c"], "data") // c claims nothing, so this volume is an empty one
	b.wantHosts(db, "- -")
	b.confirm(again, "data")
	b.wantHosts(db, "- b")
	b.runAll(db)
	b.wantLosses(db, "1:data@a>")
}

// A held service gets only confirmed volumes, one for each task. The hold ends when the last task
// has its volume.
func TestAHeldServiceCreatesNoVolume(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	db := b.service("db", 2, mountsData, func(s *api.Service) { s.VolumesHeld = true })
	b.claim(nodes["b"], "data")
	b.claim(nodes["c"], "data")
	b.wantHosts(db, "- -")
	b.confirm(nodes["c"], "data")
	b.wantHosts(db, "c -")
	if !b.s.View().Service(db).VolumesHeld {
		t.Error("the hold has ended, although a slot has no volume")
	}
	b.confirm(nodes["b"], "data")
	b.wantHosts(db, "c b")
	b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 3 })
	b.wantHosts(db, "c b a")
}

// In a zone that waits for lost volumes, a slot waits even if the list of losses has no room for
// it.
func TestMoreLossesThanTheListHolds(t *testing.T) {
	b, nodes := volumeBed(t, "a")
	b.waitForLostVolumes("default")
	const n = api.LostVolumesMax + 1
	db := b.service("db", n, func(s *api.Service) { storetest.Mount(s, "data-{{.Task.Slot}}") })
	b.wantHosts(db, strings.TrimSpace(strings.Repeat("a ", n)))
	b.node("b", b.token)
	b.evict(nodes["a"].Id)
	b.wantHosts(db, strings.TrimSpace(strings.Repeat("- ", n)))
	if got := len(b.s.View().Service(db).LostVolumes); got != api.LostVolumesMax {
		t.Errorf("the service lists %d losses, want %d", got, api.LostVolumesMax)
	}
}

// Two held services use the same volume name, but had separate data. Neither gets the other's data.
func TestAHeldServiceSharesNoVolume(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	held := func(s *api.Service) { s.VolumesHeld = true }
	db1, db2 := b.service("db1", 1, mountsData, held), b.service("db2", 1, mountsData, held)
	b.claim(nodes["a"], "data")
	b.confirm(nodes["a"], "data")
	b.wantHosts(db1, "a")
	b.runAll(db1)
	b.wantHosts(db2, "-")
	if !b.s.View().Service(db2).VolumesHeld {
		t.Error("the hold of db2 has ended")
	}
}

func (b *bed) confirmFor(n *api.Node, name, service string, slot uint64) {
	b.t.Helper()
	id := store.VolumeID(n.Id, name)
	v := &api.Volume{Id: id, NodeId: n.Id, Name: name}
	if old := b.s.View().Volume(n.Id, name); old != nil {
		v = api.Clone(old)
	}
	v.ServiceName, v.Slot = service, slot
	b.apply(store.Put(v, v.GetMeta().GetVersion()))
}

// A volume goes to the slot that the operator names, whatever the order of the confirmations.
func TestAConfirmationNamesItsSlot(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	db := b.service("db", 2, mountsData, func(s *api.Service) { s.VolumesHeld = true })
	b.claim(nodes["a"], "data")
	b.claim(nodes["b"], "data")
	b.confirmFor(nodes["a"], "data", "db", 2)
	b.wantHosts(db, "- a")
	b.confirmFor(nodes["b"], "data", "db", 1)
	b.wantHosts(db, "b a")
}

// The slot that the operator names gets its data back from a host of any name. That also holds if
// the volume already has a record, as long as it belongs to no slot.
func TestANamedSlotEndsItsLoss(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b")
	b.waitForLostVolumes("default")
	db := b.service("db", 2, mountsData)
	b.wantHosts(db, "a b")
	b.evict(nodes["a"].Id)
	b.evict(nodes["b"].Id)
	a, c := b.node("a", b.token), b.node("c", b.token)
	b.claim(a, "data")
	b.claim(c, "data")
	b.confirm(c, "data")
	b.wantHosts(db, "- -")
	b.confirmFor(a, "data", "db", 2)
	b.wantHosts(db, "- a")
	b.confirmFor(c, "data", "db", 1)
	b.wantHosts(db, "c a")
	b.runAll(db)
	b.wantLosses(db, "")
}

// The operator confirms a claim while the slot still has its volume. The confirmed copy may be
// outdated or forged, so the removal of the slot's node is a loss, whatever the host's name.
func TestAClaimIsConfirmedBeforeTheLoss(t *testing.T) {
	for name, c := range map[string]struct {
		host          string
		claims, named bool
	}{
		"the same host":               {host: "a", claims: true},
		"another host, for the slot":  {host: "c", claims: true, named: true},
		"the same host, for the slot": {host: "a", claims: true, named: true},
		"another host":                {host: "c", claims: true},
		"an empty volume":             {host: "a"},
	} {
		for _, waits := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/", waits), func(t *testing.T) {
				b, nodes := volumeBed(t, "a", "b")
				if waits {
					b.waitForLostVolumes("default")
				}
				db := b.service("db", 1, mountsData)
				b.wantHosts(db, "a")
				b.runAll(db)
				again := b.node(c.host, b.token)
				if c.claims {
					b.claim(again, "data")
				}
				if c.named {
					b.confirmFor(again, "data", "db", 1)
				} else {
					b.confirm(again, "data")
				}
				if users := b.s.View().VolumeUsers(nodes["a"]); len(users["data"]) != 1 {
					t.Errorf("VolumeUsers(a) = %v, want db", users)
				}
				b.evict(nodes["a"].Id)
				if waits {
					b.wantHosts(db, "-")
					b.wantLosses(db, "1:data@a>")
					b.confirmFor(again, "data", "db", 1)
				}
				b.wantHosts(db, c.host)
				b.runAll(db)
				if waits {
					b.wantLosses(db, "")
				} else {
					b.wantLosses(db, "1:data@a>"+c.host)
				}
			})
		}
	}
}

// The operator names the wrong slots, and corrects that before a task gets the volume. The wrong
// slots wait for their own data again, which comes back with a claim or with a node.
func TestACorrectedConfirmation(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	b.waitForLostVolumes("default")
	db := b.service("db", 3, mountsData)
	b.wantHosts(db, "a b c")
	b.runAll(db)
	b.moveNode(nodes["a"].Id, "pci")
	b.evict(nodes["b"].Id)
	b.evict(nodes["c"].Id)
	d, e := b.node("d", b.token), b.node("e", b.token)
	b.changeNode(d.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_PAUSE })
	b.claim(d, "data")
	b.claim(e, "data")
	for _, slot := range []uint64{1, 2, 3} {
		b.confirmFor(d, "data", "db", slot)
	}
	b.changeNode(d.Id, func(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE })
	b.wantHosts(db, "- - d")
	b.confirmFor(e, "data", "db", 2)
	b.wantHosts(db, "- e d")
	b.moveNode(nodes["a"].Id, "default")
	b.wantHosts(db, "a e d")
	b.runAll(db)
	b.wantLosses(db, "")
}
