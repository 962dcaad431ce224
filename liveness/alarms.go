package liveness

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/ca"
)

// Limits on alarms.
const (
	alarmsMax = 64               // alarms that a manager keeps, one per node or operator's key
	alarmKept = 15 * time.Minute // how long an alarm lasts after it was last raised
)

// Alarms remembers the nodes and operators whose key may be or have been in someone else's hands
// (I4). The alarms are sent to the leader with each report, and appear in the status for alarmKept.
// The zero value is ready to use. Safe for concurrent use.
type Alarms struct {
	Logger *slog.Logger // logs detected clones; may be nil; set it before the first use

	mu  sync.Mutex // guards the field all
	all []alarm
}

type alarm struct {
	*api.Alarm
	raised time.Time // monotonic, so that setting the clock does not affect the alarm's age
}

// Raise records that a client presented a valid leaf of a live node with a key other than the
// recorded one.
func (a *Alarms) Raise(id ca.Identity, remote netip.Addr, now time.Time) {
	a.raise(id.NodeID, fmt.Sprintf("a client at %s used a certificate of this node with a key that is not the recorded one", remote), now)
}

// ReplacedKey records that a client proved an operator's key that a renewal has replaced. The alarm
// has the key's ID in the place of a node's ID.
func (a *Alarms) ReplacedKey(keyID string, remote netip.Addr, now time.Time) {
	a.raise(keyID, fmt.Sprintf("a client at %s used a replaced key", remote), now)
}

// Cloned notes that two daemons, at these IP addresses, were connected with one key of the node.
func (a *Alarms) Cloned(nodeID, ip, otherIP string) {
	ip, otherIP = min(ip, otherIP), max(ip, otherIP)
	where := fmt.Sprintf("at %s and %s", ip, otherIP)
	if ip == otherIP {
		where = "both at " + ip
	}
	what := fmt.Sprintf("this node's key was copied: two daemons, %s, were connected with it", where)
	if a.raise(nodeID, what, time.Now()) && a.Logger != nil {
		a.Logger.Warn("two daemons are connected with the key of one node", "node_id", nodeID, "ip", ip, "other_ip", otherIP)
	}
}

// raise records an alarm, which replaces any older alarm for the same node. It reports whether the
// alarm is new or its text has changed.
func (a *Alarms) raise(nodeID, what string, now time.Time) (news bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	news = !slices.ContainsFunc(a.all, func(o alarm) bool { return o.NodeId == nodeID && o.What == what })
	a.all = slices.DeleteFunc(a.all, func(o alarm) bool { return o.NodeId == nodeID })
	if len(a.all) >= alarmsMax {
		a.all = a.all[1:]
	}
	a.all = append(a.all, alarm{&api.Alarm{NodeId: nodeID, TimeNs: now.UnixNano(), What: what}, now})
	return news
}

// Recent returns the alarms that were raised within alarmKept before now.
func (a *Alarms) Recent(now time.Time) (recent []*api.Alarm) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.all = slices.DeleteFunc(a.all, func(o alarm) bool { return now.Sub(o.raised) > alarmKept })
	for _, o := range a.all {
		recent = append(recent, o.Alarm)
	}
	return recent
}
