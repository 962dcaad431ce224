// Package clusterhealth judges whether a daemon and its cluster are well, when certificates and
// tokens need attention, and which secrets a removed node has exposed.
//
// The caller asks the daemon and passes the replies to [Judge]. The package reads no clock, does no
// I/O and prints nothing. Texts can come from nodes, which are not trusted, so the caller must
// escape them before it shows them.
package clusterhealth

import (
	"fmt"
	"time"

	"warden"
	"warden/api"
)

// Classes of findings.
const (
	// The daemon is locked, evicted, starting or in no cluster.
	ClassState         = "state"
	ClassTrouble       = "trouble"        // The daemon reports a problem of its own.
	ClassNoStatus      = "no-status"      // The manager did not report the cluster's status.
	ClassDisconnected  = "disconnected"   // The worker has no session with a manager.
	ClassNeedsApproval = "needs-approval" // An operator must approve the node's renewal.
	ClassNotYetValid   = "not-yet-valid"  // The node's certificate begins in the future.
	ClassExpired       = "expired"        // The node's certificate has expired.
	ClassSVIDExpired   = "svid-expired"   // The SVID of a task on the node has expired.
	ClassCluster       = "cluster"        // The manager reports a problem of the cluster.
)

// A Finding is one reason why the daemon or the cluster is unwell.
type Finding struct {
	warden.Reason
	Hint string // what the operator should do; "" if the text says so, or if there is no advice
}

// A Verdict is the result of Judge.
type Verdict struct {
	// Findings lists the daemon's problems before those of the cluster. It is empty if all is well.
	Findings []Finding

	// Code is the error code that describes the verdict. It is "" if all is well.
	Code warden.Code

	// Cause is the finding that the operator should deal with first, because the others may follow
	// from it. It is nil if no finding stands out.
	Cause *Finding
}

// Well reports whether there are no findings.
func (v Verdict) Well() bool { return len(v.Findings) == 0 }

// Judge returns the verdict at the time now. info is the daemon's reply to Info. cluster and
// clusterErr are the result of calling Status, and both are nil unless the daemon is a running
// manager.
func Judge(info *api.InfoReply, cluster *api.StatusReply, clusterErr error, now time.Time) Verdict {
	var v Verdict
	add := func(class, text, hint string) {
		v.Findings = append(v.Findings, Finding{warden.Reason{Class: class, Text: text}, hint})
	}
	running := info.GetState() == "running"
	code, causes := warden.CodeUnavailable, []string{ClassNeedsApproval, ClassTrouble, ClassDisconnected}
	if !running {
		var text, hint string
		if code, text, hint = notRunning(info); info.GetMessage() != "" {
			text += ": " + info.GetMessage()
		}
		add(ClassState, text, hint)
		if causes = nil; hint != "" {
			causes = []string{ClassState}
		}
		// A trouble says why the daemon cannot join by itself.
		if code == warden.CodeUninitialized {
			causes = []string{ClassTrouble, ClassState}
		}
	}
	for _, trouble := range info.GetTroubles() {
		add(ClassTrouble, trouble.GetText(), trouble.GetHint())
	}
	if clusterErr != nil {
		add(ClassNoStatus, "the cluster's status is unknown: "+clusterErr.Error(), warden.HintOf(clusterErr))
	}
	if running {
		judgeNode(info, now, add)
	}
	for _, text := range cluster.GetUnwell() {
		add(ClassCluster, text, "")
	}
	if !v.Well() {
		v.Code, v.Cause = code, firstOf(v.Findings, causes)
	}
	return v
}

// notRunning describes a daemon whose state is not "running".
func notRunning(info *api.InfoReply) (code warden.Code, text, hint string) {
	switch info.GetState() {
	case "locked":
		hint = "unlock it with `wardenctl swarm unlock`"
		if id, threshold := info.GetUnlockKeyId(), info.GetUnlockProgress().GetThreshold(); threshold > 0 {
			hint += fmt.Sprintf(", which asks for %d shares of the unlock key whose ID is %s", threshold, id)
		} else if id != "" {
			hint += ", which asks for the unlock key whose ID is " + id
		}
		return warden.CodeLocked, "this manager is locked", hint
	case "uninitialized":
		return warden.CodeUninitialized, "this node is not in a cluster", "create a cluster with `wardenctl swarm init`, or join one with `wardenctl swarm join`"
	case "evicted":
		return warden.CodeEvicted, "this node was removed from its cluster", "to use this host again, join it as a new node"
	}
	return warden.CodeUnavailable, "the daemon is " + info.GetState(), ""
}

// NotServing returns the error that explains why the daemon does not answer the operators' API. The
// daemon must not be a running manager.
func NotServing(info *api.InfoReply) error {
	switch info.GetState() {
	case "running":
		return warden.Hint(warden.Errorf(warden.CodeNotManager, "", "this node is not a manager"), "run the command on a manager")
	case "locked", "uninitialized":
		code, text, hint := notRunning(info)
		return warden.Hint(warden.Errorf(code, "", "%s", text), hint)
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the daemon is %s", info.GetState()), "see `wardenctl status`")
}

// judgeNode adds the findings about the session and the certificates of a running daemon.
func judgeNode(info *api.InfoReply, now time.Time, add func(class, text, hint string)) {
	if info.GetSessionManager() == "" && info.GetRole() == api.Role_ROLE_WORKER {
		add(ClassDisconnected, "this node is not connected to any manager",
			"start or unlock a manager; if all managers have new addresses, give this node one of them with `wardenctl swarm reconnect`")
	}
	if info.GetNeedsApproval() {
		approve := "`wardenctl node approve " + info.GetNodeId() + "`"
		add(ClassNeedsApproval, "this node waits for approval, since its certificate expired more than 90 days ago, the root CA was replaced or the cluster was restored: run "+approve+" on a manager",
			"on a manager, run "+approve)
	}
	if begin := time.Unix(0, info.GetLeafNotBeforeNs()); begin.After(now) {
		add(ClassNotYetValid, "this node's certificate is valid from "+warden.FormatTime(begin)+", but this host's clock says "+warden.FormatTime(now)+
			": correct the clock. If it is right and was ahead before, run `wardenctl swarm reset-time` on a manager, "+
			"which revokes all join tokens and invitations", "")
	}
	if end := time.Unix(0, info.GetLeafNotAfterNs()); info.GetLeafNotAfterNs() != 0 && end.Before(now) {
		add(ClassExpired, "this node's certificate expired at "+warden.FormatTime(end)+"; this host's clock says "+warden.FormatTime(now), "")
	}
	if end := info.GetFacts().GetNode().GetIdentityExpiresNs(); end != 0 && end <= now.UnixNano() {
		add(ClassSVIDExpired, "the SVID of a task on this node expired at "+warden.FormatTime(time.Unix(0, end))+"; its renewal needs a session with a manager that has a leader", "")
	}
}

// firstOf returns the first finding of the first class that has a finding, or nil.
func firstOf(findings []Finding, classes []string) *Finding {
	for _, class := range classes {
		for i := range findings {
			if findings[i].Class == class {
				return &findings[i]
			}
		}
	}
	return nil
}
