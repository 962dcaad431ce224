package dashboard

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/clients/outcome"
	"warden/internal/lazy"
)

// This file decides what a page gets of the texts that may quote a task: its error, the message of
// an update or a round, and some findings. A task's output may hold a password, and a page is often
// seen by others. So a reason comes from the fields of the task's status where they suffice.
// Otherwise the page gets only the beginning of the text, and only if a list below recognises it. A
// new sentence of a manager or a node therefore stays hidden until it is listed here.

// beginnings returns a pattern that matches a text which begins with one of the forms. A form ends
// in ".*" only if its writer never reads what a task has printed.
func beginnings(forms ...string) func() *regexp.Regexp {
	return lazy.Regexp(`^(?:` + strings.Join(forms, "|") + `)`)
}

const (
	// anySpan matches a duration, also as warden.FormatSpan writes it.
	anySpan = `\d+(?: days|[\d.hmsµn]*)`
	// anyTask matches the name of a task.
	anyTask = `[^ :]+\.\d+`
	// withheld is what managers give a viewer in place of these texts.
	withheld = "the details need the role deployer"
)

var (
	// The errors of a task that has run, and has neither an exit code nor a health check.
	taskErrors = beginnings(
		"the node reported an error; "+withheld,
		"the task is not on this node any more",
		"this node does not have the task any more", // from a node of the first release
		"the task did not end within "+anySpan+`, the job's --\w+-timeout`,
		"the host stopped the task, as it does at a shutdown",
		"the host restarted while the task ran",
		"the host interrupted the start",
		"the Docker Engine stopped while the task ran",
		"its lease ended, because the node reached no leader with a quorum in time",
		"the node had no contact with a manager for longer than "+anySpan+", the offline limit of its zone",
		"the node's disk is full or broken, so data that the task wrote to its root file system was lost",
		"the node's daemon has restarted, so the values in "+warden.NextDir+" are lost",
		"the node's executor gives tasks no "+warden.NextDir,
		"reading "+warden.NextDir+": .*",
		"stopped because its share is no longer allowed: .*",
	)
	// The messages of an update that is paused or was rolled back.
	updateMessages = beginnings(
		withheld,
		anyTask+" failed before it ran",
		anyTask+" keeps running, because its node cannot pull the new image: .*",
		anyTask+` (?:ended|takes no connections|is still \w+) after `+anySpan,
		`zone \S+ (?:forbids|does not allow|allows only|has an egress list,) .*`,
		"the move to another zone failed; `wardenctl service ps [^`]+` shows why",
	)
	// The messages of a round that has failed.
	roundMessages = beginnings(
		withheld,
		"task "+anyTask+" failed",
		"the round took longer than "+anySpan+` \(--\w+-timeout\)`,
		"the task was lost: its node (?:is down|was removed)",
		"no node fits the job",
		"the job was scaled to 0",
	)
	// What the finding StolenUsable says about the job that replaces a stolen value, after the word
	// "job".
	jobSteps = beginnings(
		`\S+ has not finished replacing it, because its round has failed`,
		`\S+ has not finished replacing it\. If this lasts, .*`,
		`\S+ has reported a problem`,
		`\S+ has kept this value\. .*`,
		`\S+ logs in with it; .*`,
	)
)

// reasonOf is like Task.Reason, but quotes nothing that a program or its health check has printed.
func reasonOf(t *api.Task) string {
	st := t.GetStatus()
	switch {
	case st.GetHealth() == api.Health_HEALTH_UNHEALTHY:
		return "its health check fails"
	case st.GetExitCode() != 0:
		return fmt.Sprintf("exit code %d", st.GetExitCode())
	case st.GetError() == "": // Of the texts in a status, only the error may quote the task.
		return t.Reason()
	case st.GetHealth() != api.Health_HEALTH_UNSPECIFIED:
		return "its health check has not succeeded, or its node has reported an error"
	case t.Absent(), outcome.NeverRan(t):
		return t.Reason()
	}
	if known := taskErrors().FindString(st.GetError()); known != "" {
		return known
	}
	return "its node has reported an error, which `wardenctl service ps` shows"
}

// whyUpdateFailed returns what a page gets of the message of the service's update.
func (s *scene) whyUpdateFailed(sv *api.Service) string {
	return s.knownPart(sv, sv.GetUpdateStatus().GetMessage(), updateMessages())
}

// whyRoundFailed returns what a page gets of the message of the job's last round.
func (s *scene) whyRoundFailed(sv *api.Service) string {
	message := sv.GetRounds().GetMessage()
	if s.isRefusalOfValues(sv, message) {
		return message
	}
	return s.knownPart(sv, message, roundMessages())
}

// isRefusalOfValues reports whether the message is about a maker's task that has succeeded. The
// round has then failed because the managers could not get or store the task's values. The message
// is their own error, which has too many forms for a list.
func (s *scene) isRefusalOfValues(sv *api.Service, message string) bool {
	if sv.GetSpec().GetTask().GetMakes() == nil {
		return false
	}
	for _, l := range s.tasks[sv.GetId()] { // The newest task of a slot comes first.
		t := taskOf(l)
		if state := t.GetStatus().GetState(); state.Ended() && strings.HasPrefix(message, "task "+t.Name()+": ") {
			return state == api.TaskState_TASK_COMPLETE
		}
	}
	return false
}

// knownPart returns the beginning of a service's message that forms recognises. If that part names
// a failed task and the rest is hidden, the task's reason follows.
func (s *scene) knownPart(sv *api.Service, message string, forms *regexp.Regexp) string {
	if message == "" {
		return ""
	}
	known := forms.FindString(message)
	switch known {
	case "":
		return "the reason may quote a task; `wardenctl service inspect " + sv.GetSpec().GetName() + "` shows it"
	case message:
		return message
	}
	subject, _, _ := strings.Cut(strings.TrimPrefix(known, "task "), " ")
	return s.withLastFailure(known, sv.GetId(), subject)
}

// withLastFailure appends the reason for the last failure of the named task to text.
func (s *scene) withLastFailure(text, serviceID, taskName string) string {
	for _, l := range s.tasks[serviceID] {
		if t := taskOf(l); t.Failed() && t.Name() == taskName {
			return strings.TrimSuffix(text+": "+reasonOf(t), ": ")
		}
	}
	return text
}

// withoutJobQuote returns what a page gets of the text of the finding StolenUsable. Its step may
// quote the message of a round, or a problem that a job has reported.
func withoutJobQuote(text string) string {
	stolen, step, isAboutJob := strings.Cut(text, ": job ")
	if !isAboutJob {
		return text
	}
	const seeStatus = "`wardenctl status` has the details and the next step"
	switch known := jobSteps().FindString(step); known {
	case step:
		return text
	case "":
		return stolen + ": " + seeStatus
	default:
		return stolen + ": job " + known + "; " + seeStatus
	}
}

// plainPlaceholders stand for names and commands in the advice of a finding.
var plainPlaceholders = []string{"How", "Command", "N", "Reference",
	finding.Node, finding.Service, finding.Zone, finding.Secret, finding.Operator, finding.Key, finding.Token, finding.Issuer}

// hasPlainAdvice reports whether the kind's detail, hint and advice have only plain placeholders,
// so that they cannot quote a task.
func hasPlainAdvice(k *finding.Kind) bool {
	isPlain := true
	os.Expand(k.Detail+" "+k.Hint+" "+k.Advice, func(name string) string {
		isPlain = isPlain && slices.Contains(plainPlaceholders, name)
		return ""
	})
	return isPlain
}
