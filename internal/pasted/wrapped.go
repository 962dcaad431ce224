package pasted

import (
	"slices"
	"strings"

	"warden/internal/lazy"
)

// base64LineMin is the length of the shortest line that base64Line matches. Most lines are shorter,
// and need no search.
const base64LineMin = 60

var (
	// base64Line matches a full line of wrapped base64, which may start a variable's value.
	base64Line = lazy.Regexp(`^([^=]+=["']?)?[A-Za-z0-9+/]{60,}$`)
	// base64End matches the padded last line of base64.
	base64End = lazy.Regexp(`^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)["']?$`)
)

// Continuations reports for each line of an env file whether it continues a PEM block or wrapped
// base64. Because of its padding, the last line of base64 looks like a variable, with a part of the
// key as its name. Pure.
func Continuations(lines []string) []bool {
	continued := make([]bool, len(lines))
	for i := 0; i < len(lines); i++ {
		line := lines[i]
		if strings.Contains(line, "-----BEGIN ") && !strings.Contains(line, "-----END ") {
			rest := lines[i+1:]
			end := slices.IndexFunc(rest, func(l string) bool { return strings.Contains(l, "-----BEGIN ") || strings.Contains(l, "-----END ") })
			if end >= 0 && strings.HasPrefix(rest[end], "-----END ") {
				for range end + 1 {
					i++
					continued[i] = true
				}
				continue
			}
		}
		// After KEY=VALUE, a line such as "ABC=" is more likely an empty variable.
		if i > 0 && len(lines[i-1]) >= base64LineMin && base64End().MatchString(line) && base64Line().MatchString(lines[i-1]) {
			continued[i] = !strings.Contains(lines[i-1], "=") || strings.Contains(line, "==") || strings.ContainsAny(line, `+/"'`)
		}
	}
	return continued
}
