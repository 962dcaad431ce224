package specrule

import (
	"fmt"
	"strings"

	"warden/api"
	"warden/taskspec"
)

// identityWays has the values of an identity's on-change, apart from signal:SIGNAL.
var identityWays = map[string]api.OnChange{
	"default": api.OnChange_ON_CHANGE_UNSPECIFIED,
	"command": api.OnChange_ON_CHANGE_COMMAND,
	"restart": api.OnChange_ON_CHANGE_RESTART,
	"self":    api.OnChange_ON_CHANGE_NONE,
}

// SetIdentityOnChange parses signal:SIGNAL, command, restart, self or default. The result replaces
// both the signal and the on_change of id.
func SetIdentityOnChange(id *api.TaskIdentity, text string) error {
	word, signal, named := strings.Cut(text, ":")
	word = strings.ToLower(strings.TrimSpace(word))
	way, known := identityWays[word]
	switch {
	case known && !named:
		id.OnChange, id.Signal = way, ""
	case word != "signal":
		return fmt.Errorf("%q is not one of signal:SIGNAL, command, restart and self", text)
	case strings.TrimSpace(signal) == "":
		return fmt.Errorf("%q names no signal, such as signal:HUP", text)
	case taskspec.SignalNumber(taskspec.SignalName(signal)) == 0:
		return fmt.Errorf("the signal %q does not exist", signal)
	default:
		id.OnChange, id.Signal = api.OnChange_ON_CHANGE_UNSPECIFIED, taskspec.SignalName(signal)
	}
	return nil
}
