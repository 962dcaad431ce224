package state

import (
	"testing"

	"warden"
	"warden/api"
)

// mountVolume lets the service and its task mount the volume "data" of the node, and returns that
// volume. It belongs to the task's slot.
func (s *scene) mountVolume() *api.Volume {
	s.service.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/data"}}
	return s.volumeOn("node")
}

func (s *scene) volumeOn(nodeID string) *api.Volume {
	v := &api.Volume{Id: VolumeID(nodeID, "data"), Meta: createdAt(20), Name: "data", NodeId: nodeID, Zone: "team", ServiceName: "db", Slot: 1}
	s.add(v)
	return v
}

// onlyRead makes the service a reader of its volume.
func (s *scene) onlyRead() {
	s.service.FollowsData, s.service.Spec.Task.Mounts[0].ReadOnly = true, true
}

// lose records that the task's slot has lost its volume on the node.
func (s *scene) lose(nodeID string) *api.LostVolume {
	l := &api.LostVolume{Slot: 1, Name: "data", Source: "data", NodeId: nodeID, Hostname: "w1", Zone: "team"}
	s.service.LostVolumes = []*api.LostVolume{l}
	return l
}

func (s *scene) claimVolume() { s.node.Description.Volumes = []*api.ClaimedVolume{{Name: "data"}} }

func volumeIn(x *tx) *api.Volume { return as[*api.Volume](x.find(api.Kind_KIND_VOLUME, "node/data")) }

func TestDecidesWhoOwnsAVolume(t *testing.T) {
	s := &scene{t: t}
	var v, next *api.Volume
	setUp := func() { v = s.mountVolume() }
	namesake := func() { s.service.Spec.Task.Zone, s.service.Meta = "pci", createdAt(30) }
	s.try("KeepsVolume", setUp, func() any { return KeepsVolume(s.service, v, s.cluster.ApplyVersion) }, []variant{
		{"a removed service", false, func() { s.service = nil }},
		{"a younger service in the zone", true, func() { s.service.Meta = createdAt(30) }},
		{"a service that has moved", true, func() { s.service.Spec.Task.Zone = "pci" }},
		{"a younger service in another zone", false, namesake},
		{"such a service under older rules", true, func() { namesake(); s.before(warden.OperatorsVersion)() }},
	})
	s.try("Borrows", func() {
		setUp()
		v.ServiceName = s.otherService("writer").Spec.Name
		s.onlyRead()
	}, func() any { return viewOf(s.begin()).Borrows(s.task, v) }, []variant{
		{"a reader", true, nil},
		{"older rules", false, s.before(warden.DataElsewhereVersion)},
		{"the owner", false, func() { v.ServiceName = "db" }},
		{"a second writer", false, func() { s.service.Spec.Task.Mounts[0].ReadOnly = false }},
		{"a removed owner", false, func() { v.ServiceName = "removed" }},
	})
	s.try("namesOwner", func() {
		setUp()
		next, v.ServiceName = api.Clone(v), "removed"
	}, func() any { return namesOwner(s.begin(), v, next) }, []variant{
		{"a volume of a removed service", true, nil},
		{"no name", false, func() { next.ServiceName = "" }},
		{"a volume that is being removed", false, func() { v.Removing = true }},
		{"a removal", false, func() { next.Removing = true }},
		{"a volume with an owner", false, func() { v.ServiceName = "db" }},
		{"an owner that has not got the volume yet", true, func() { v.ServiceName, v.Confirmed = "db", true }},
	})
	s.try("ruleVolume", func() {
		s.mountVolume()
		s.others, next = nil, &api.Volume{Id: "node/data", NodeId: "node", Name: "data"}
	}, func() any { return warden.CodeOf(ruleVolume(s.begin(), nil, next)) }, []variant{
		{"a new volume", accepted, nil},
		{"a removal", warden.CodeInvalid, func() { next.Removing = true }},
		{"a service", warden.CodeInvalid, func() { next.ServiceName = "db" }},
		{"a slot", warden.CodeInvalid, func() { next.Slot = 1 }},
		{"the owner of a claimed volume", accepted, func() { s.claimVolume(); next.ServiceName, next.Slot = "db", 1 }},
	})
	s.try("confirmVolume", func() { s.mountVolume(); s.others = nil; s.lose("gone") }, func() any {
		v := &api.Volume{Name: "data", Zone: "team"}
		confirmVolume(s.begin(), s.node, v)
		return v.ServiceName
	}, []variant{
		{"one loss", "db", nil},
		{"no loss", "", func() { s.service.LostVolumes = nil }},
		{"the loss of a reader", "", s.onlyRead},
	})
}

func TestDecidesWhatANewOwnerGets(t *testing.T) {
	s := &scene{t: t}
	var v *api.Volume
	setUp := func() { v = s.mountVolume(); v.ServiceName = "removed" }
	take := func() *api.Volume {
		x := s.begin()
		if err := takeVolumes(x, s.node, s.task); err != nil {
			t.Fatal(err)
		}
		return volumeIn(x)
	}
	s.try("ServiceName", setUp, func() any { return take().ServiceName }, []variant{
		{"a writer", "db", nil},
		{"a reader", "removed", s.onlyRead},
	})
	s.try("Fresh", setUp, func() any { return take().Fresh }, []variant{
		{"the volume of a removed service", false, nil},
		{"a volume with which no task has run", true, func() { v.Fresh = true }},
		{"a volume without an owner", true, func() { v.ServiceName = "" }},
		{"such a volume under older rules", false, func() { v.ServiceName = ""; s.before(warden.LostVolumesVersion)() }},
	})
	s.try("BeganEmpty", setUp, func() any { return take().BeganEmpty }, []variant{
		{"a volume that only a reader had", true, func() { v.Unwritten = true }},
		{"a volume without an owner", true, func() { v.ServiceName = "" }},
		{"a confirmed volume", false, func() { v.ServiceName, v.Confirmed = "", true }},
		{"an empty volume with which no task has run", true, func() { v.Fresh, v.BeganEmpty = true, true }},
		{"a claimed volume with which no task has run", false, func() { v.Fresh = true }},
		{"a volume with which a task has run", false, func() { v.BeganEmpty = true }},
	})
	noRecord := func() { s.mountVolume(); s.others = nil }
	s.try("Unwritten", noRecord, func() any { return take().Unwritten }, []variant{
		{"a new volume of a writer", false, nil},
		{"a new volume of a reader", true, s.onlyRead},
		{"a volume that the reader's node has claimed", false, func() { s.onlyRead(); s.claimVolume() }},
	})
}

func TestDecidesOnLosses(t *testing.T) {
	s := &scene{t: t}
	var v *api.Volume
	var loss *api.LostVolume
	setUp := func() { v = s.mountVolume() }
	s.try("ExpectedVolumes", setUp, func() any { replaceVolumes(s.begin(), s.node, s.task); return len(s.task.ExpectedVolumes) }, []variant{
		{"a volume with data", 1, nil},
		{"a fresh volume", 0, func() { v.Fresh = true }},
		{"restored data for a writer", 0, func() { v.ServiceName, v.Confirmed = "", true }},
		{"restored data for a reader", 1, func() { s.onlyRead(); v.ServiceName, v.Confirmed = "", true }},
		{"a fresh volume for a reader", 0, func() { s.onlyRead(); v.ServiceName, v.Confirmed, v.Fresh = "", true, true }},
		{"an unconfirmed volume for a reader", 0, func() { s.onlyRead(); v.ServiceName = "" }},
	})
	s.try("Empty", func() { setUp(); s.lose("gone") }, func() any {
		x := s.begin()
		replaceVolumes(x, s.node, s.task)
		return x.service("service").LostVolumes[0].Empty
	}, []variant{
		{"an existing volume", false, nil},
		{"a volume that only a reader had", true, func() { v.Unwritten = true }},
		{"a new volume", true, func() { s.others = nil }},
		{"a claimed volume", false, func() { s.others = nil; s.claimVolume() }},
	})
	var before api.TaskState
	s.try("reportVolumes", func() { setUp(); v.Fresh, before = true, api.TaskState_TASK_ASSIGNED }, func() any {
		x := s.begin()
		reportVolumes(x, &api.Task{Status: &api.TaskStatus{State: before}}, s.task)
		return volumeIn(x).Fresh
	}, []variant{
		{"a task that begins to run", false, nil},
		{"a complete task", false, func() { s.task.Status.State = api.TaskState_TASK_COMPLETE }},
		{"a failed task", true, func() { s.task.Status.State = api.TaskState_TASK_FAILED }},
		{"the same state", true, func() { before = api.TaskState_TASK_RUNNING }},
	})
	var hold bool
	s.try("decideVolumes", func() { setUp(); s.lose("gone"); hold = false }, func() any {
		x := s.begin()
		decideVolumes(x, &api.DecideVolumes{ServiceId: "service", Hold: hold})
		return len(x.service("service").LostVolumes)
	}, []variant{
		{"an accepted loss", 0, nil},
		{"a hold", 1, func() { hold = true }},
	})
	s.try("openLosses", func() { setUp(); loss = s.lose("node"); v.Removing = true }, func() any {
		return len(openLosses(s.begin().txn, "team", "data"))
	}, []variant{
		{"a volume that is being removed", 1, nil},
		{"a volume without a record", 1, func() { s.others = nil }},
		{"a usable volume", 0, func() { v.Removing = false }},
		{"a volume of another zone", 1, func() { v.Removing, v.Zone = false, "pci" }},
		{"a node in another zone", 1, func() { v.Removing, s.node.Zone = false, "pci" }},
		{"another name", 0, func() { loss.Name = "other" }},
		{"a replaced volume", 0, func() { loss.ReplacedOn = "w2" }},
		{"a service in another zone", 0, func() { s.service.Spec.Task.Zone = "pci" }},
	})
	// The slot has lost v, and was sent to a confirmed volume on another node.
	s.try("reopenLosses", func() { setUp(); loss = s.lose("other") }, func() any {
		x := s.begin()
		reopenLosses(x, &api.Volume{Name: "data", NodeId: "other"})
		return x.service("service").LostVolumes[0].NodeId == "node"
	}, []variant{
		{"a lost volume that has a record", true, nil},
		{"the volume of another slot", false, func() { v.Slot++ }},
		{"a removed node", false, func() { loss.Cause = api.LossCause_LOSS_CAUSE_NODE_REMOVED }},
		{"another zone", false, func() { loss.Zone = "pci" }},
		{"another host", false, func() { loss.Hostname = "w2" }},
	})
}

func TestDecidesWhereASlotReturns(t *testing.T) {
	s := &scene{t: t}
	var v, other *api.Volume
	slots := func() any { return len(viewOf(s.begin()).VolumeSlots(s.node)["data"]) }
	s.try("VolumeSlots", func() { v = s.mountVolume() }, slots, []variant{
		{"the owner and its task", 1, nil},
		{"a removed service", 0, func() { s.service = nil }},
		{"a further volume without a record", 1, func() {
			s.task.Spec.Mounts = append(s.task.Spec.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "new"})
		}},
		{"a volume that is being removed", 0, func() { v.Removing = true }},
		{"a node in another zone", 0, func() { s.node.Zone = "pci" }},
		{"a service in another zone", 0, func() { s.service.Spec.Task.Zone = "pci" }},
	})
	s.try("VolumeSlots", func() { v, other, s.task.NodeId = s.mountVolume(), s.volumeOn("other"), "other" }, slots, []variant{
		{"a last task on another node", 0, nil},
		{"a last task without the volume", 1, func() { s.task.Spec = &api.TaskSpec{} }},
		{"a last volume without a record", 1, func() { s.task.NodeId = "gone" }},
		{"a last volume that has moved", 1, func() { other.MovedTo = "node" }},
		{"a last volume that is arriving", 1, func() { other.Hold = &api.VolumeHold{Incoming: true} }},
	})
	s.try("VolumeSlots", func() {
		v, other, s.task = s.mountVolume(), s.volumeOn("other"), nil
		other.Meta = createdAt(30)
	}, slots, []variant{
		{"a newer volume", 0, nil},
		{"an older volume", 1, func() { other.Meta = createdAt(15) }},
		{"a newer volume of another service", 1, func() { other.ServiceName = "web" }},
		{"a newer volume of another slot", 1, func() { other.Slot++ }},
		{"a newer volume of another zone", 1, func() { other.Zone = "pci" }},
	})
}

func TestDecidesOnMoves(t *testing.T) {
	s := &scene{t: t}
	var from, to *api.Volume
	s.try("moveVolume", func() {
		from, s.task = s.mountVolume(), nil
		from.Hold = &api.VolumeHold{Id: "hold"}
		to = &api.Volume{Id: "other/data", NodeId: "other", Name: "data", Zone: "team"}
	}, func() any {
		return warden.CodeOf(moveVolume(s.begin(), to, &api.HoldVolume{FromNodeId: "node", Hold: &api.VolumeHold{Id: "hold"}}))
	}, []variant{
		{"a held volume", accepted, nil},
		{"another hold", warden.CodeConflict, func() { from.Hold.Id = "other" }},
		{"a volume that is arriving", warden.CodeConflict, func() { from.Hold.Incoming = true }},
		{"another zone", warden.CodeConflict, func() { to.Zone = "pci" }},
		{"the same volume", warden.CodeConflict, func() { to.Id = from.Id }},
	})
}

func TestDecidesWhoOwnsRestoredData(t *testing.T) {
	s := &scene{t: t}
	var v *api.Volume
	var finish *api.HoldVolume
	s.try("holdVolume", func() {
		v, s.task = s.mountVolume(), nil
		v.Hold = &api.VolumeHold{Id: "hold"}
		finish = &api.HoldVolume{Step: api.HoldVolume_FINISH, NodeId: "node", Name: "data", Hold: v.Hold}
	}, func() any {
		x := s.begin()
		if err := holdVolume(x, finish); err != nil {
			t.Fatal(err)
		}
		return volumeIn(x).ServiceName
	}, []variant{
		{"a volume with an owner", "db", nil},
		{"a volume that only a reader had", "", func() { v.Unwritten = true }},
		{"the volume of a removed service", "removed", func() { v.ServiceName = "removed" }},
		{"such a volume, and a slot that has lost its data", "db", func() { v.ServiceName = "removed"; s.lose("gone") }},
	})
}
