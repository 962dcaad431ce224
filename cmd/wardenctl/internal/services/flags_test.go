package services

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/typed"
)

func TestParseMemory(t *testing.T) {
	for text, want := range map[string]int64{
		"1": 1, "512b": 512, "1k": 1 << 10, "512m": 512 << 20, "512M": 512 << 20, "512mb": 512 << 20, "512MiB": 512 << 20,
		"1.5g": 3 << 29, "2t": 2 << 40,
		"0.5k": 512,
		"":     0, "-1": 0, "m": 0, "1x": 0, "1mm": 0, "0.5": 0, "0x10": 0, "1/2": 0, "1 g": 1 << 30, "1..2": 0, "99999999t": 0,
		"nan": 0, strings.Repeat("9", 40): 0,
	} {
		got, err := opt.ParseSize(text)
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
}

func TestParseCPUs(t *testing.T) {
	for text, want := range map[string]int64{
		"1": 1e9, "1.5": 15e8, "0.000000001": 1, ".5": 5e8,
		"": 0, "-1": 0, "0.0000000001": 0, "1.0000000001": 0, "half": 0, "9999999999999": 0,
	} {
		got, err := typed.CPUs(text)
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("CPUs(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
}

// Nought has all spellings that other values have.
func TestZeroOr(t *testing.T) {
	for text, want := range map[string]time.Duration{"0": 0, "0s": 0, "0m0s": 0, "0d": 0, "0.0h": 0, "10s": 10 * time.Second, "": -1,
		"s": -1, "00": -1, "0x": -1, "-0s": -1} {
		got, err := opt.ZeroOr(opt.ParseDuration)(text)
		if (err == nil) != (want >= 0) || err == nil && got != want {
			t.Errorf("zeroOr(parseDuration)(%q) = %s, %v, want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"0", "0m", "0b"} {
		if got, err := opt.ParseSize(text); got != 0 || err != nil {
			t.Errorf("ParseSize(%q) = %d, %v", text, got, err)
		}
	}
}

// splitWords treats spaces, quotes and backslashes as a shell does; nil means that the text is
// refused.
func TestSplitWords(t *testing.T) {
	for text, want := range map[string][]string{
		"":              {},
		"  ":            {},
		"a":             {"a"},
		" a  b\tc\n":    {"a", "b", "c"},
		`'a b' "c d"`:   {"a b", "c d"},
		`a'b c'd`:       {"ab cd"},
		`'' ""`:         {"", ""},
		`a\ b \" \\ \'`: {"a b", `"`, `\`, "'"},
		`"a\"b\\c\d$x"`: {`a"b\c\d$x`},
		`'a\"b'`:        {`a\"b`},
		`a "b`:          nil,
		`a 'b`:          nil,
		`a \`:           nil,
		"é 'ü ö'":       {"é", "ü ö"},
	} {
		got, err := splitWords(text)
		if (err == nil) != (want != nil) || err == nil && (got == nil || !slices.Equal(got, want)) {
			t.Errorf("splitWords(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}

func TestSameConstraint(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"node.hostname == Web1", "node.hostname==web1", true},
		{"node.platform.arch!=X86_64", "node.platform.arch!=amd64", true},
		{"node.platform.arch==aarch64", "node.platform.arch==arm64", true},
		{"node.ip==2001:DB8:0::1", "node.ip==2001:db8::1", true},
		{"node.labels.disk==SSD", "node.labels.disk==ssd", false},
		{"node.role==worker", "node.role!=worker", false},
		{"nonsense", "nonsense", true},
		{"nonsense", "other nonsense", false},
	} {
		if got := sameConstraint(c.a, c.b); got != c.want {
			t.Errorf("sameConstraint(%q, %q) = %t, want %t", c.a, c.b, got, c.want)
		}
	}
}
