package finding

import "warden/policy"

// These kinds are about programs that do not use the newest files of their tasks.
var (
	restartOnChange = named("restart on change", do(policy.Deploy, "If the program cannot reload, let Warden restart its tasks in time",
		"wardenctl service update --identity-files on-change=restart $Service"))
	reloadsItself = do(policy.Deploy, "If the program reloads by itself, say so",
		"wardenctl service update --identity-files on-change=self $Service")

	// This is only a note, because an idle client may read its files at its next call.
	SVIDUnread = declare(Note, "svid-unread", Kind{
		Text:     "service $Service: the program in $Tasks has not read the new certificate. Its old certificate $Expires",
		Advice:   "$How",
		Means:    "A task has read an earlier certificate and not the new one, and its service does not say how the program reloads.",
		Remedies: []Remedy{restartOnChange, reloadsItself},
		Manual:   "run/identities.md#programs-that-do-not-follow"})
	SVIDIgnored = declare(Warning, "svid-ignored", Kind{
		Text:     ignoredText,
		Advice:   "$How",
		Means:    "A task has not read its new certificate after the signal or the reload command.",
		Remedies: []Remedy{restartOnChange},
		Manual:   "run/identities.md#programs-that-do-not-follow"})
	SVIDStale = declare(Problem, "svid-stale", Kind{Expiry: true,
		Text:   ignoredText,
		Advice: "$How",
		Means: "A task has not read its new certificate after the signal or the reload command. " +
			"The certificate that it has read has less than a sixth of its lifetime left, or its CA has left the bundle.",
		Remedies: []Remedy{restartOnChange},
		Manual:   "run/identities.md#programs-that-do-not-follow"})
	BundleUnread = declare(Warning, "bundle-unread", Kind{
		Text: "service $Service: the program in $Tasks has not read the new trust bundle, " +
			"so it may refuse the new workload CA, which $When",
		Advice:   "$How",
		Means:    "A task has not read the bundle since a new workload CA entered it.",
		Remedies: []Remedy{restartOnChange, reloadsItself},
		Manual:   "run/identities.md#programs-that-do-not-follow"})
	ReadsUnwatched = declare(Note, "reads-unwatched", Kind{
		Text:     "service $Service: Warden cannot see whether the program in $Tasks reads new certificates: $Why",
		Means:    "A node cannot watch which files a task reads, so a program that keeps an old certificate goes unnoticed.",
		Remedies: []Remedy{SeeTasks}})

	// These kinds can quote the output or the error of a task. The quote stands in Advice, which
	// the dashboard does not show.
	ReloadFailed = declare(Warning, "reload-failed", Kind{
		Text:     "service $Service: the reload command has failed in $Tasks: $Why",
		Advice:   "$Output$How",
		Means:    "The last run of a reload command has failed. The finding has the end of its output if you may read the service's logs.",
		Remedies: []Remedy{SeeTasks, ReadLogs},
		Manual:   "reference/tasks.md#the-reload-command"})
	RestartHeld = declare(Warning, "restart-held", Kind{
		Text:   heldText,
		Advice: "The cause: $Why",
		Means: "Tasks must be replaced because of their identity, " +
			"but a slot is down, no node would take a successor, or the update is paused.",
		Remedies: []Remedy{inLine(SeeTasks), Explain, ReadLogs},
		Manual:   "run/identities.md#restarts"})
	RestartLate = declare(Problem, "restart-late", Kind{
		Text:     heldText,
		Advice:   "The cause: $Why",
		Means:    "A restart is held up. A task's certificate has less than a sixth of its lifetime left, or its CA has left the bundle.",
		Remedies: []Remedy{inLine(SeeTasks), Explain, ReadLogs},
		Manual:   "run/identities.md#restarts"})
)

const (
	ignoredText = "service $Service: the program in $Tasks has not read the new certificate after the signal or the reload command. " +
		"Its old certificate $Expires"
	heldText = "service $Service: the restart of $Tasks is held up, and $Risk"
)
