// Package older recovers findings from the sentences that managers up to release 0.4 send. It knows
// only the kinds that a caller treats specially. No other code may take a finding's meaning from
// its text.
package older

import (
	"strings"

	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/finding"
)

// Findings returns the findings of a status from a manager of any release. nodes is by ID.
func Findings(status *api.StatusReply, nodes map[string]*api.Node, states map[string]*api.NodeState, c *api.Cluster) finding.List {
	found := finding.Of(status)
	if len(status.GetFindings()) > 0 {
		return found
	}
	for i, f := range found {
		if n := subjectOf(f.Text, nodes); n == nil {
			aboutCluster(f, status, c)
		} else if text := strings.TrimPrefix(f.Text, clusterhealth.AboutNode(n)+": "); finding.IsProblem(f) {
			found[i] = Message(n, states[n.Id], text)
		} else if f.About[finding.Node] = n.Id; cutAdvice(f, clusterhealth.RemoveIfStolen(n.Id)) {
			f.Code = finding.DownWithSecrets.Code
		}
	}
	return found
}

// Message returns the finding for a problem of a node.
func Message(n *api.Node, state *api.NodeState, text string) *api.Finding {
	switch remedy := clusterhealth.RemoveStolen(n.Id); {
	case text == state.GetMessage() && strings.Contains(text, remedy):
		alarm, rest, _ := strings.Cut(text, remedy)
		f := finding.NodeKeyCopied.New(n, alarm)
		f.Advice = remedy + rest
		return f
	case strings.HasSuffix(text, clusterhealth.DiskFullEffect), strings.HasSuffix(text, clusterhealth.DiskShortEffect):
		return finding.DiskShort.New(n, text)
	case text == state.GetMessage() && state.GetWaitsAt() != "":
		return finding.NodeWaits.New(n, text)
	}
	return finding.NodeTrouble.New(n, text)
}

// subjectOf returns the node that a line is about, or nil. A host name may imitate the beginning of
// a line about another node, so the longest match counts.
func subjectOf(line string, nodes map[string]*api.Node) (subject *api.Node) {
	for part := range strings.SplitSeq(line, " (") {
		id, _, _ := strings.Cut(part, ")")
		if n := nodes[id]; n != nil && strings.HasPrefix(line, clusterhealth.AboutNode(n)+": ") {
			subject = n
		}
	}
	return subject
}

// aboutCluster gives its code to a finding that is about no node.
func aboutCluster(f *api.Finding, status *api.StatusReply, c *api.Cluster) {
	if rest, isJob := strings.CutPrefix(f.Text, "job "); isJob {
		f.About[finding.Service], rest, _ = strings.Cut(rest, ": ")
		if head, why, _ := strings.Cut(rest, ": "); strings.HasSuffix(head, " failed") && cutAdvice(f, ": "+why) {
			f.Code = finding.RoundFailed.Code
		}
		return
	}
	for prefix, kind := range map[string]*finding.Kind{
		clusterhealth.AboutUpdates:          finding.UpdatePaused,
		clusterhealth.AboutManagers(status): finding.ManagersUnreachable,
		clusterhealth.AboutWorkers(status):  finding.WorkersNotReady,
		clusterhealth.AboutTasks(status):    finding.TasksMissing,
		clusterhealth.AboutAutolock:         finding.AutolockOff,
	} {
		if strings.HasPrefix(f.Text, prefix) {
			f.Code = kind.Code
			return
		}
	}
	if finding.IsProblem(f) && cutAdvice(f, ": "+c.HowToRotateIssuing()) {
		f.Code = finding.IssuingExpiring.Code // IssuingExposed has the same remedy.
	}
}

// cutAdvice reports whether the text ends with the advice, and moves it to its field if so.
func cutAdvice(f *api.Finding, advice string) (found bool) {
	if f.Text, found = strings.CutSuffix(f.Text, advice); found {
		f.Advice = advice
	}
	return found
}
