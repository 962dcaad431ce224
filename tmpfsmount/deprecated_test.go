package tmpfsmount_test

import (
	"strings"
	"testing"

	"warden"
	"warden/tmpfsmount"
)

func TestDeprecated(t *testing.T) {
	longest := strings.Repeat("x", tmpfsmount.NameMax)
	for name, want := range map[string]warden.Code{longest: "", longest + "x": warden.CodeInvalid, "..": warden.CodeInvalid} {
		if err := tmpfsmount.CheckName(name); warden.CodeOf(err) != want {
			t.Errorf("CheckName(%q) = %v, want the code %q", name, err, want)
		}
	}
}
