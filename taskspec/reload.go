package taskspec

import (
	"slices"

	"warden"
)

// CheckReload refuses a reload command that no node can run, and an on-change that cannot work.
// once is true for a job and for a container of `docker run`. Errors: CodeInvalid, CodeTooLarge.
//
// Check does not include this check. Managers before warden.ReloadVersion store these settings
// unchecked, and such a spec must not make a node refuse its whole assignment.
func CheckReload(s Spec, once bool) error {
	if err := checkReloadCommand(s.ReloadCommand); err != nil {
		return warden.Wrap("checking the reload command", err)
	}
	const addCommand = "name the command with --reload-cmd, or choose another on-change"
	lacksCommand := len(s.ReloadCommand) == 0
	for _, f := range slices.Concat(s.Files, s.Configs) {
		if f.OnChange == OnChangeCommand && lacksCommand {
			return warden.Hint(invalid("%q has on-change=command, but the service has no reload command", warden.Clip(f.Secret)), addCommand)
		}
	}
	switch id := s.Identity; {
	case id == nil || id.OnChange == "":
	case !slices.Contains([]string{OnChangeRestart, OnChangeCommand, OnChangeNone}, id.OnChange):
		return warden.Hint(invalid("on-change of the identity is %q", warden.Clip(id.OnChange)), "choose signal:HUP, command, restart or self")
	case id.Signal != "":
		return warden.Hint(invalid("the identity has both a signal and another on-change"), "leave out one of them")
	case id.OnChange == OnChangeCommand && lacksCommand:
		return warden.Hint(invalid("the identity has on-change=command, but the service has no reload command"), addCommand)
	case id.OnChange == OnChangeRestart && once:
		return warden.Hint(invalid("the identity has on-change=restart, but Warden does not restart a job or a container of `docker run`"),
			"choose signal:HUP, command or self; a task that ends before its certificate expires needs none of them")
	}
	return nil
}

// checkReloadCommand applies the form and the bounds of a health check's test.
func checkReloadCommand(words []string) error {
	if len(words) == 0 {
		return nil
	}
	if err := checkTestSize(words); err != nil {
		return err
	}
	if len(words) < 2 || words[1] == "" || (words[0] != HealthCommand && (words[0] != HealthShell || len(words) > 2)) {
		return warden.Hint(invalid("it names nothing to run"), `write a line for the shell, ["CMD", PROGRAM, ARGUMENT…] or ["CMD-SHELL", LINE]`)
	}
	return nil
}
