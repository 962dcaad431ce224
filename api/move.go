package api

import "fmt"

// Leaves reports whether the node is to move to another zone, and has yet to get rid of all that it has of its own.
func (n *Node) Leaves() bool { return n.GetNextZone() != "" && n.GetNextZone() != n.GetZone() }

// ZoneStep returns what a node that has so many tasks does next on its way to another zone.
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

// Word returns the step as users write it; "" for a node that stays in its zone.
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

// Moving says where the node moves and what that waits for; "" where it stays in its zone. Pure.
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
