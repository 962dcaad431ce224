// Package clusterhealth judges whether a daemon and its cluster are well, when certificates and
// tokens need attention, and which secrets a removed node has exposed.
//
// The caller asks the daemon and passes the replies to [Judge]. The package reads no clock, does no
// I/O and prints nothing. Texts can come from nodes, which are not trusted, so the caller must
// escape them before it shows them.
package clusterhealth

import (
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/placing/rootless"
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

	// All has the same problems as Findings, with their codes, and then the warnings and notes.
	All []*api.Finding
}

// Well reports whether there are no findings.
func (v Verdict) Well() bool { return len(v.Findings) == 0 }

// Judge returns the verdict at the time now. info is the daemon's reply to Info. cluster and
// clusterErr are the result of calling Status, and both are nil unless the daemon is a running
// manager.
func Judge(info *api.InfoReply, cluster *api.StatusReply, clusterErr error, now time.Time) Verdict {
	var v Verdict
	add := func(class string, f *api.Finding, hint string) {
		v.Findings, v.All = append(v.Findings, Finding{warden.Reason{Class: class, Text: finding.Line(f)}, hint}), append(v.All, f)
	}
	running := info.GetState() == "running"
	code, causes := warden.CodeUnavailable, []string{ClassNeedsApproval, ClassTrouble, ClassDisconnected}
	if !running {
		var f *api.Finding
		var hint string
		if code, f, hint = notRunning(info); info.GetMessage() != "" {
			f.Text += ": " + info.GetMessage()
		}
		add(ClassState, f, hint)
		if causes = nil; hint != "" {
			causes = []string{ClassState}
		}
		// A trouble says why the daemon cannot join by itself.
		if code == warden.CodeUninitialized {
			causes = []string{ClassTrouble, ClassState}
		}
		// A trouble says why the TPM fails.
		if info.IsLockedWorker() {
			causes = []string{ClassTrouble}
		}
	}
	for _, trouble := range info.GetTroubles() {
		add(ClassTrouble, finding.Trouble.New(trouble.GetText()), trouble.GetHint())
	}
	if clusterErr != nil {
		add(ClassNoStatus, finding.NoStatus.New(clusterErr), warden.HintOf(clusterErr))
	}
	if running {
		judgeNode(info, now, add)
	}
	reported := finding.Of(cluster)
	for _, f := range reported.Problems() {
		add(ClassCluster, f, "")
	}
	v.All = append(v.All, reported.Notes()...)
	if info.GetExecutor() == rootless.Executor {
		v.All = append(v.All, finding.Rootless.New())
	}
	for _, note := range info.GetNotes() {
		if id := info.GetNodeId(); id != "" {
			note = AboutNode(&api.Node{Id: id, Hostname: info.GetHostname()}) + ": " + note
		}
		// A manager also reports its notes to the leader.
		if !slices.Contains(cluster.GetNotes(), note) {
			v.All = append(v.All, finding.HostNote.New(note))
		}
	}
	if !v.Well() {
		v.Code, v.Cause = code, firstOf(v.Findings, causes)
	}
	return v
}

// notRunning describes a daemon whose state is not "running".
func notRunning(info *api.InfoReply) (code warden.Code, f *api.Finding, hint string) {
	if info.IsLockedWorker() {
		return warden.CodeLocked, finding.WorkerLocked.New(), "" // The trouble has the hint.
	}
	switch info.GetState() {
	case "locked":
		hint = "unlock it with `wardenctl swarm unlock`"
		if id, threshold := info.GetUnlockKeyId(), info.GetUnlockProgress().GetThreshold(); threshold > 0 {
			hint += fmt.Sprintf(", which asks for %d shares of the unlock key whose ID is %s", threshold, id)
		} else if id != "" {
			hint += ", which asks for the unlock key whose ID is " + id
		}
		return warden.CodeLocked, finding.Locked.New(), hint
	case "uninitialized":
		return warden.CodeUninitialized, finding.NotJoined.New(), "create a cluster with `wardenctl swarm init`, or join one with `wardenctl swarm join`"
	case "evicted":
		return warden.CodeEvicted, finding.Evicted.New(), "to use this host again, join it as a new node"
	}
	return warden.CodeUnavailable, finding.NotRunning.New(info.GetState()), ""
}

// NotServing returns the error that explains why the daemon does not answer the operators' API. The
// daemon must not be a running manager.
func NotServing(info *api.InfoReply) error {
	switch state := info.GetState(); {
	case state == "running" || info.IsLockedWorker():
		return warden.Hint(warden.Errorf(warden.CodeNotManager, "", "this node is not a manager"), "run the command on a manager")
	case state == "locked" || state == "uninitialized":
		code, f, hint := notRunning(info)
		return warden.Hint(warden.Errorf(code, "", "%s", f.Text), hint)
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the daemon is %s", info.GetState()), "see `wardenctl status`")
}

// judgeNode adds the findings about the session and the certificates of a running daemon.
func judgeNode(info *api.InfoReply, now time.Time, add func(class string, f *api.Finding, hint string)) {
	if info.GetSessionManager() == "" && info.GetRole() == api.Role_ROLE_WORKER {
		add(ClassDisconnected, finding.Disconnected.New(),
			"start or unlock a manager; if all managers have new addresses, give this node one of them with `wardenctl swarm reconnect`. "+
				"If all managers were replaced, `wardenctl swarm reconnect-command` on a present manager prints the command to run here")
	}
	if info.GetNeedsApproval() {
		add(ClassNeedsApproval, finding.NeedsApproval.New(info.GetNodeId()), "on a manager, run `wardenctl node approve "+info.GetNodeId()+"`")
	}
	if begin := time.Unix(0, info.GetLeafNotBeforeNs()); begin.After(now) {
		add(ClassNotYetValid, finding.NotYetValid.New(warden.FormatTime(begin), warden.FormatTime(now)), "")
	}
	if end := time.Unix(0, info.GetLeafNotAfterNs()); info.GetLeafNotAfterNs() != 0 && end.Before(now) {
		add(ClassExpired, finding.Expired.New(warden.FormatTime(end), warden.FormatTime(now)), "")
	}
	if end := info.GetFacts().GetNode().GetIdentityExpiresNs(); end != 0 && end <= now.UnixNano() {
		add(ClassSVIDExpired, finding.SVIDExpired.New(warden.FormatTime(time.Unix(0, end))), "")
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
