package dockerview

import "warden/api"

// Volume shows a volume as Docker does, and adds its node and the services that use it.
func Volume(line *api.Line) Object {
	v := line.GetObject().GetVolume()
	o := Object{
		{"CreatedAt", Stamp(v.GetMeta().GetCreatedNs())},
		{"Driver", api.VolumeDriver},
		{"Labels", labelsOf(v.GetLabels())},
		{"Name", v.GetName()},
		{"Options", Object{}},
		{"Scope", "local"},
		{"Node", Object{{"ID", v.GetNodeId()}, {"Hostname", line.GetHostname()}}},
		{"Zone", v.GetZone()},
		{"Services", List(line.GetServices())},
		{"Status", VolumeStatus(line)},
	}
	if at := v.GetBackedUpNs(); at != 0 {
		o = append(o, Member{"LastBackupAt", Stamp(at)})
	}
	return o
}

// VolumeStatus says in one word whether a service needs the volume.
func VolumeStatus(line *api.Line) string {
	switch {
	case line.GetClaimed():
		return "claimed"
	case line.GetObject().GetVolume().GetHold() != nil:
		return "copying"
	case line.GetObject().GetVolume().GetRemoving():
		return "removing"
	case len(line.GetServices()) > 0:
		return "used"
	}
	return "unused"
}

// LostVolume says what a task of the zone does if its volume is lost.
func LostVolume(z *api.Zone) string {
	if z.GetWaitForLostVolumes() {
		return "wait"
	}
	return "empty"
}

// lostVolumes returns the members that show a service's lost volumes and its hold, if it has any.
func lostVolumes(s *api.Service) (members []Member) {
	var all []Object
	for _, l := range s.GetLostVolumes() {
		all = append(all, Object{{"Slot", l.GetSlot()}, {"Name", l.GetName()}, {"Source", l.GetSource()},
			{"Node", Object{{"ID", l.GetNodeId()}, {"Hostname", l.GetHostname()}}},
			{"Zone", l.GetZone()}, {"Reason", l.Text()}, {"ReplacedOn", l.GetReplacedOn()}})
	}
	members = ifAny("LostVolumes", all)
	if s.GetVolumesHeld() {
		members = append(members, Member{"VolumesHeld", true})
	}
	if s.GetFollowsData() && s.GetSpec().GetTask().KeepsVolumes() {
		members = append(members, Member{"FollowsData", true})
	}
	return append(members, ifAny("AcceptedEmpty", s.GetAcceptedEmpty())...)
}

// claimedVolumes returns the members that show a node's claims, if it has any.
func claimedVolumes(d *api.NodeDescription) []Member {
	var all []Object
	for _, c := range d.GetVolumes() {
		all = append(all, Object{{"Name", c.GetName()}, {"Zone", c.GetZone()}})
	}
	return append(ifAny("ClaimedVolumes", all), ifAny("EngineVolumes", d.GetEngineVolumes())...)
}
