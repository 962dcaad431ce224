package shown

import (
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		shown, printed string
		want           bool
	}{
		{"a  (b)\n\nc", "a (b)\r\nc\n", true},
		{"a", "a\nwarning", false},
		{"a\nb", "b\na", false},
		{"web 1/1", "web 1/10", false},
		{"a\n…\nd …", "a\nb\nc\nd e f", true},
		{"a …", "a b\nc", false},
		{"6wdfkl5huu0i 2 seconds ago", "abcdefghijkl About a minute ago", true},
		{"6wdfkl5huu0i", "10.0.0.1", false},
		{"certificates", "unauthorised", false},
		{"m1 Leader", "m1 Unreachable", false},
	} {
		if _, got := Match(c.shown, c.printed); got != c.want {
			t.Errorf("Match(%q, %q) = %t, want %t", c.shown, c.printed, got, c.want)
		}
	}
}
