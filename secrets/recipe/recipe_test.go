package recipe

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
)

func TestParseAlphabet(t *testing.T) {
	for text, want := range map[string]string{
		"hex": "0123456789abcdef", " HEX\r\n": "0123456789abcdef", "set:hex": "ehx", "SET:b-dA-C": "ABCbcd",
		"set:aab": "ab", "set:-a-c": "-abc", "set:a-c-": "-abc", "set:+-_": "+-_", "set:a-_": "-_a", "set:][": "[]",
	} {
		if got, err := ParseAlphabet(text); got != want || err != nil {
			t.Errorf("ParseAlphabet(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "no alphabet", "hexx": "no alphabet", "abcdef": "no alphabet", "a-z0-9": "no alphabet",
		"set:": "fewer than two", "set:aaa": "fewer than two", "set:z-a": "not a range", "set:A-z": "not a range",
		"set:[a-z]": "brackets", "set:[:alnum:]": "brackets", "set:a b": "a space", "set:a\nb": "control", "set:abä": "outside ASCII",
	} {
		if _, err := ParseAlphabet(text); err == nil || !strings.Contains(err.Error(), want) || warden.HintOf(err) == "" {
			t.Errorf("ParseAlphabet(%q) = %v, want %q and a hint", text, err, want)
		}
	}
}

func TestNamedAlphabets(t *testing.T) {
	sizes := map[string]int{"alphanumeric": 62, "base32": 32, "base64url": 64, "digits": 10, "hex": 16, "letters": 52, "printable": 94}
	for name, alphabet := range named {
		if err := checkAlphabet(alphabet); err != nil || len(alphabet) != sizes[name] || FormatAlphabet(alphabet) != name {
			t.Errorf("alphabet %s = %q, %v, want %d characters", name, alphabet, err, sizes[name])
		}
		if checkAlphabet(name) == nil {
			t.Errorf("the name %s passes as a list of characters", name)
		}
	}
}

func TestAFormattedAlphabetParses(t *testing.T) {
	pieces := append([]string{"-", "[", "]", digits, upper, lower}, strings.Split(printable, "")...)
	rapid.Check(t, func(t *rapid.T) {
		all := []byte(strings.Join(rapid.SliceOfNDistinct(rapid.SampledFrom(pieces), 2, 8, rapid.ID).Draw(t, "pieces"), ""))
		slices.Sort(all)
		want := string(slices.Compact(all))
		if got, err := ParseAlphabet(FormatAlphabet(want)); got != want || err != nil {
			t.Fatalf("ParseAlphabet(%q) = %q, %v, want %q", FormatAlphabet(want), got, err, want)
		}
	})
}

// Complete takes a missing length or alphabet from the last recipe, or else from the defaults. It
// refuses a recipe that is too weak or too long, or has a bad alphabet.
func TestComplete(t *testing.T) {
	of := func(length uint32, name string) *api.SecretRecipe {
		return &api.SecretRecipe{Length: length, Alphabet: named[name]}
	}
	for _, c := range []struct {
		asked, last *api.SecretRecipe
		want        string
	}{
		{of(0, ""), nil, "32 alphanumeric"},
		{of(0, "hex"), nil, "32 hex"},
		{of(0, "digits"), nil, "39 digits"},
		{of(0, ""), of(20, "hex"), "20 hex"},
		{of(50, ""), of(20, "hex"), "50 hex"},
		{of(0, "letters"), of(20, "hex"), "20 letters"},
		{of(16, "hex"), nil, "16 hex"},
		{of(15, "hex"), nil, "at least 16"},
		{of(10, ""), nil, "at least 11"},
		{of(0, "digits"), of(16, "hex"), "at least 20"},
		{of(LengthMax, ""), nil, "4096 alphanumeric"},
		{of(LengthMax+1, ""), nil, "the limit is 4096"},
		{&api.SecretRecipe{Alphabet: "a"}, nil, "fewer than two"},
		{&api.SecretRecipe{Alphabet: "aaaaaaab"}, nil, "each character once"},
	} {
		r, err := Complete(c.asked, c.last)
		if got := fmt.Sprintln(r.GetLength(), FormatAlphabet(r.GetAlphabet()), err, warden.HintOf(err)); !strings.Contains(got, c.want) {
			t.Errorf("Complete(%v, %v) = %s, want %s", c.asked, c.last, got, c.want)
		}
	}
}

// A random byte modulo 94 would make some characters 27% too rare. The tolerance of 15% is nearly
// ten standard deviations, so chance does not exceed it.
func TestCharactersAreEquallyLikely(t *testing.T) {
	var all []byte
	for range len(printable) {
		all = append(all, Generate(&api.SecretRecipe{Length: LengthMax, Alphabet: printable})...)
	}
	for _, c := range []byte(printable) {
		if n := bytes.Count(all, []byte{c}); n < LengthMax*85/100 || n > LengthMax*115/100 {
			t.Errorf("%q occurs %d times, want about %d", c, n, LengthMax)
		}
	}
}
