package api

import "fmt"

// Leaves reports whether the node is moving to another zone and is still in its old zone. In this
// phase, the node ends its tasks and wipes what they left behind.
func (n *Node) Leaves() bool { return n.GetNextZone() != "" && n.GetNextZone() != n.GetZone() }

// ZoneStep returns the node's next step in its move to another zone, given the number of tasks that
// the node still has.
func (n *Node) ZoneStep(tasks int) ZoneStep {
	switch {
	case n.GetNextZone() == "":
		return ZoneStep_ZONE_STEP_UNSPECIFIED
	case !n.Leaves():
		return ZoneStep_ZONE_STEP_REISSUE
	case tasks > 0:
		return ZoneStep_ZONE_STEP_DRAIN
	}
	return ZoneStep_ZONE_STEP_WIPE
}

// Word returns the name of the step that users see, or "" for a node that is not moving.
func (s ZoneStep) Word() string {
	switch s {
	case ZoneStep_ZONE_STEP_DRAIN:
		return "drain"
	case ZoneStep_ZONE_STEP_WIPE:
		return "wipe"
	case ZoneStep_ZONE_STEP_REISSUE:
		return "re-issue"
	}
	return ""
}

// Moving describes the progress of the node's move to another zone, such as "moving to pci:
// wiping". It returns "" if the node is not moving.
func (n *Node) Moving(s *NodeState) string {
	if n.GetNextZone() == "" {
		return ""
	}
	what, waits := "re-issuing the certificate", ""
	if n.Leaves() {
		what = "moving to " + n.GetNextZone()
	}
	switch tasks := s.GetZoneTasks(); {
	case s.GetLiveness() == Liveness_LIVENESS_DOWN:
		waits = ": waits until the node is back"
	case s.GetZoneStep() == ZoneStep_ZONE_STEP_DRAIN && tasks == 1:
		waits = ": draining, 1 task left"
	case s.GetZoneStep() == ZoneStep_ZONE_STEP_DRAIN:
		waits = fmt.Sprintf(": draining, %d tasks left", tasks)
	case s.GetZoneStep() == ZoneStep_ZONE_STEP_WIPE:
		waits = ": wiping"
	}
	return what + waits
}
