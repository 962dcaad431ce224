package shellword

import (
	"os/exec"
	"testing"
)

func TestAShellReadsEachWordBack(t *testing.T) {
	for _, word := range []string{"", "w1", "robot$ci", "/srv/my files", "a;echo b", "`echo a`", "$(echo a)", "it's", `a\`, "*", "~", "é"} {
		quoted := Flags("-x", []string{word, word})
		got, err := exec.Command("sh", "-c", "printf '<%s>' "+quoted).Output()
		if one := "<-x><" + word + ">"; err != nil || string(got) != one+one {
			t.Errorf("sh reads %s as %s, %v, want %s", quoted, got, err, one+one)
		}
	}
}
