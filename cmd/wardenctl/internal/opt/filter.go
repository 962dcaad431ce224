package opt

import (
	"fmt"
	"slices"
	"strings"

	"warden"
)

// Filters holds the --filter KEY=VALUE flags. An object must match every key, and matches a key if
// it matches any of the key's values.
type Filters map[string][]string

// ParseFilters parses flags; only the allowed keys are known. Errors: CodeUsage.
func ParseFilters(flags []string, allowed ...string) (Filters, error) {
	f := Filters{}
	for _, flag := range flags {
		key, value, ok := strings.Cut(flag, "=")
		key = strings.ToLower(strings.TrimSpace(key))
		hint := "write it as KEY=VALUE; keys: " + strings.Join(allowed, ", ")
		if !ok || value == "" {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --filter", "%q is not KEY=VALUE", flag), hint)
		}
		if !slices.Contains(allowed, key) {
			return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --filter", "this list has no filter %q", key), hint)
		}
		f[key] = append(f[key], value)
	}
	return f, nil
}

// OneOf refuses values of a key that are not in the list. Errors: CodeUsage.
func (f Filters) OneOf(key string, values ...string) error {
	for _, v := range f[key] {
		if !slices.Contains(values, strings.ToLower(v)) {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --filter", "%s=%s matches nothing", key, v),
				fmt.Sprintf("%s is one of %s", key, strings.Join(values, ", ")))
		}
	}
	return nil
}

// Fits reports whether any value of the key passes test, or none was given.
func (f Filters) Fits(key string, test func(want string) bool) bool {
	return len(f[key]) == 0 || slices.ContainsFunc(f[key], test)
}

// Prefix returns a test for IDs and names, which match by prefix as in Docker.
func Prefix(have string) func(string) bool {
	return func(want string) bool { return strings.HasPrefix(have, want) }
}

// Word returns a test for a case-insensitive match of a whole word.
func Word(have string) func(string) bool {
	return func(want string) bool { return strings.EqualFold(have, want) }
}

// Among returns a test for an exact match of one of the words.
func Among(have ...string) func(string) bool {
	return func(want string) bool { return slices.Contains(have, want) }
}
