package dockerapi

import (
	"slices"
	"strings"

	"warden/api"
	"warden/dockerspec"
	"warden/internal/sensitive"
)

// Docker's replies about secrets and configs have no room for a warning. `docker stack deploy` goes
// on to update the services, and prints the warnings in those replies. So the server keeps a
// caller's warnings for the next reply about a service.

// keptWarningsMax is how many warnings wait for one caller. Beyond it, the oldest ones are dropped.
const keptWarningsMax = 50

// keepWarnings adds to the warnings that wait for the caller.
func (r *request) keepWarnings(warnings []string) {
	if len(warnings) == 0 {
		return
	}
	// Log them too, because the caller may change no service within the minute.
	r.server.cfg.Logger.Warn("a change of a secret or config has warnings", "caller", r.ID, "warnings", warnings)
	all := slices.DeleteFunc(r.keptWarnings(), func(kept string) bool { return slices.Contains(warnings, kept) })
	all = append(all, warnings...)
	all = all[max(0, len(all)-keptWarningsMax):]
	r.server.warnings.keep(r.ID, "", "", sensitive.New([]byte(strings.Join(all, "\n"))))
}

// keptWarnings returns the warnings that wait for the caller.
func (r *request) keptWarnings() []string {
	_, text := r.server.warnings.show(r.ID, "")
	return strings.FieldsFunc(text, func(c rune) bool { return c == '\n' })
}

// takeWarnings is like keptWarnings, but also forgets the warnings.
func (r *request) takeWarnings() []string {
	defer r.server.warnings.drop(r.ID, "")
	return r.keptWarnings()
}

// updateWarnings returns the warnings about the update of a stored secret or config.
func updateWarnings(stored *api.Secret, kind api.Kind, reply *api.UpdateSecretReply) []string {
	file := "the file of " + nounOf(kind) + " " + stored.Name
	warnings := reply.GetWarnings()
	if reply.GetWithheld() {
		text, hint := dockerspec.Withheld(stored, file)
		warnings = append(warnings, text+": "+hint)
	}
	if reply.GetUndoesRotation() {
		text, hint := dockerspec.UndoneRotation(stored, file)
		warnings = append(warnings, text+"; "+hint)
	}
	return warnings
}
