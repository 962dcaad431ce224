package api

import "strconv"

// The actions of events that report no change of a record.
const (
	EventStart  = "start"  // the stream has begun; see EventsRequest.Detailed
	EventResync = "resync" // events were lost
)

// EventChanges returns the properties that differ between two states of a service or node. It
// returns nil for other records, and if either state is nil. Pure.
func EventChanges(before, after *Object) []*EventChange {
	var c changes
	if was, is := before.GetService(), after.GetService(); was != nil && is != nil {
		c.add("image", was.GetSpec().GetTask().GetImage(), is.GetSpec().GetTask().GetImage())
		c.add("replicas", strconv.FormatUint(was.GetSpec().GetReplicas(), 10), strconv.FormatUint(is.GetSpec().GetReplicas(), 10))
		c.add("updatestate", updateWord(was), updateWord(is))
	}
	if was, is := before.GetNode(), after.GetNode(); was != nil && is != nil {
		c.add("availability", was.GetAvailability().Word(), is.GetAvailability().Word())
		c.add("desiredrole", was.GetDesiredRole().Word(), is.GetDesiredRole().Word())
		c.add("role", was.GetRole().Word(), is.GetRole().Word())
	}
	return c
}

// StateChanges is like EventChanges, for the leader's knowledge of a node. Pure.
func StateChanges(before, after *NodeState) []*EventChange {
	if before == nil || after == nil {
		return nil
	}
	var c changes
	c.add("state", before.GetLiveness().Word(), after.GetLiveness().Word())
	if before.GetRaft() != "" && after.GetRaft() != "" {
		c.add("leader", strconv.FormatBool(before.GetLeader()), strconv.FormatBool(after.GetLeader()))
		c.add("reachability", before.Reachability(), after.Reachability())
	}
	return c
}

// Reachability returns Docker's word for a manager's connection to the leader.
func (s *NodeState) Reachability() string {
	if s.GetReachable() || s.GetLeader() {
		return "reachable"
	}
	return "unreachable"
}

type changes []*EventChange

func (c *changes) add(name, before, after string) {
	if before != after {
		*c = append(*c, &EventChange{Name: name, Before: before, After: after})
	}
}

// updateWord returns the state of a service's update. It returns "" for the status that tracks the
// service's creation, which is no update for Docker's clients.
func updateWord(s *Service) string {
	st := s.GetUpdateStatus()
	if st.GetState() == UpdateState_UPDATE_UNSPECIFIED || st.GetStartedNs() == s.GetMeta().GetCreatedNs() {
		return ""
	}
	return st.GetState().Word()
}
