// Package shellword quotes text for the commands that Warden prints. An admin pastes such a command
// into a shell, and a deployer or a node may have chosen a path or a name in it.
package shellword

import "strings"

const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@+-"

// Quote returns s as one word of a POSIX shell. A word without special characters stays as it is.
func Quote(s string) string {
	if s != "" && strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Flags returns the flag once for each value, with the values quoted: "--zone a --zone b".
func Flags(flag string, values []string) string {
	var words []string
	for _, v := range values {
		words = append(words, flag, Quote(v))
	}
	return strings.Join(words, " ")
}
