package api

import (
	"slices"
	"strings"
	"unicode"

	"warden"
)

// HeldText says what the round of a job waits for. services is Renewal.held_by. The text completes
// "the round …".
func HeldText(job string, services []string) string {
	others := slices.DeleteFunc(slices.Clone(services), func(name string) bool { return name == job })
	if len(others) == 0 {
		return "waits until no task of an earlier round can still be running"
	}
	return "waits for tasks of " + strings.Join(others, ", ") + " that still have an older value: see `wardenctl service ps " + others[0] + "`"
}

// Wipe overwrites the values. r may be nil.
func (r *CollectReply) Wipe() {
	for _, value := range r.GetValues() {
		clear(value.GetData())
	}
}

// ProblemText turns the content of warden.ProblemFile into one short line of printable characters.
func ProblemText(written string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(written, " "), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return warden.Cut(strings.Join(words, " "), warden.ProblemMax)
}

// GuardedRoundsHint is the hint for a job with rounds in a guarded zone.
const GuardedRoundsHint = "leave out --makes, --every and --schedule; let a signer's CI system run " +
	"`wardenctl secret rotate` or `wardenctl service update --force` on a schedule"
