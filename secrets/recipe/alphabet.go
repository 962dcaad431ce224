package recipe

import (
	"maps"
	"slices"
	"strings"

	"warden"
)

// A recipe lists the characters of its alphabet in ascending order. Each alphabet thus has one
// spelling, and a name that a client sends by mistake does not pass as a list of characters.
const (
	digits       = "0123456789"
	upper        = "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
	lower        = "abcdefghijklmnopqrstuvwxyz"
	alphanumeric = digits + upper + lower
	printable    = `!"#$%&'()*+,-./` + digits + ":;<=>?@" + upper + "[\\]^_`" + lower + "{|}~"
)

var named = map[string]string{
	"alphanumeric": alphanumeric,
	"base32":       "234567" + upper,
	"base64url":    "-" + digits + upper + "_" + lower,
	"digits":       digits,
	"hex":          digits + "abcdef",
	"letters":      upper + lower,
	"printable":    printable,
}

const setPrefix = "set:"

// Choices tells people what ParseAlphabet accepts.
func Choices() string {
	return strings.Join(slices.Sorted(maps.Keys(named)), ", ") + ", or your own characters as in set:a-z0-9_"
}

// ParseAlphabet returns the characters of an alphabet, as a recipe lists them. The text is a name,
// or "set:" followed by characters and ranges. A hyphen forms a range only between two letters or
// digits. Errors: CodeInvalid.
func ParseAlphabet(text string) (string, error) {
	text = strings.TrimSpace(text)
	if alphabet, ok := named[strings.ToLower(text)]; ok {
		return alphabet, nil
	}
	if len(text) < len(setPrefix) || !strings.EqualFold(text[:len(setPrefix)], setPrefix) {
		return "", invalid("choose "+Choices(), "there is no alphabet %q", warden.Clip(text))
	}
	set := text[len(setPrefix):]
	if strings.HasPrefix(set, "[") && strings.HasSuffix(set, "]") {
		return "", invalid("leave the brackets out, as in set:a-z0-9; if values may contain brackets, write ] before [", "the set of characters is enclosed in brackets")
	}
	var all []byte
	for len(set) > 0 {
		if !startsWithRange(set) {
			all, set = append(all, set[0]), set[1:]
			continue
		}
		if classOf(set[0]) != classOf(set[2]) || set[0] > set[2] {
			return "", invalid("write ranges within a-z, A-Z or 0-9, and put a hyphen itself first or last", "%q is not a range of characters", set[:3])
		}
		for c := set[0]; c <= set[2]; c++ {
			all = append(all, c)
		}
		set = set[3:]
	}
	slices.Sort(all)
	alphabet := string(slices.Compact(all))
	return alphabet, checkAlphabet(alphabet)
}

// startsWithRange reports whether a set begins with a hyphen between two letters or digits.
func startsWithRange(set string) bool {
	if len(set) < 3 || set[1] != '-' {
		return false
	}
	return classOf(set[0]) != "" && classOf(set[2]) != ""
}

// FormatAlphabet returns a text from which ParseAlphabet makes the alphabet.
func FormatAlphabet(alphabet string) string {
	for name, characters := range named {
		if characters == alphabet {
			return name
		}
	}
	if inner, ok := strings.CutPrefix(alphabet, "["); ok { // The set must not look enclosed.
		alphabet = inner + "["
	}
	return setPrefix + strings.NewReplacer(digits, "0-9", upper, "A-Z", lower, "a-z").Replace(alphabet)
}

// classOf returns digits, upper or lower if that class has c, and "" otherwise.
func classOf(c byte) string {
	for _, class := range []string{digits, upper, lower} {
		if strings.IndexByte(class, c) >= 0 {
			return class
		}
	}
	return ""
}

func checkAlphabet(alphabet string) error {
	for i, c := range []byte(alphabet) {
		if strings.IndexByte(printable, c) < 0 {
			return invalid("use only the letters, digits and punctuation of ASCII", "the alphabet has a space, a control character or a character outside ASCII")
		}
		if i > 0 && c <= alphabet[i-1] {
			return invalid("send the characters themselves, not the name of an alphabet", "the alphabet must list each character once, in ascending order")
		}
	}
	if len(alphabet) < 2 {
		return invalid("list more characters", "the alphabet has fewer than two different characters")
	}
	return nil
}
