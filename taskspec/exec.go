package taskspec

import (
	"path"
	"strings"

	"warden"
)

// CheckExec checks a command that an operator wants to run in a task. No error quotes a word of the
// command or the value of a variable. Errors: CodeInvalid, CodeTooLarge.
func CheckExec(command, env []string, workdir string) error {
	switch {
	case len(command) == 0 || command[0] == "":
		return invalid("the command names no program")
	case strings.ContainsRune(workdir, 0):
		return invalid("the working directory has a zero byte")
	case workdir != "" && !path.IsAbs(workdir):
		return warden.Hint(invalid("the working directory %q is not absolute", warden.Clip(workdir)), "begin it with /")
	}
	if err := checkCommand(command); err != nil {
		return err
	}
	return checkEnv(env)
}
