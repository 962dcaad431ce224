package pasted

import "warden/internal/lazy"

// SecretPrefix is a regular expression for the beginning of each kind of secret text: join tokens,
// invitations, unlock keys, shares, age's private keys, and the tokens and unlock keys of Docker
// Swarm. It ends before the digit of the format's version. Callers use it to notice a secret that
// was pasted where a name, a path or an address belongs.
const SecretPrefix = `(?:WDNTKN|WDNINV|WDNKEY|WDNSHR|AGE-SECRET-KEY(?:-PQ)?|SWMTKN|SWMKEY)-`

var secretText = lazy.Regexp(`(?i)(` + SecretPrefix + `)\d[-+/\w]*`)

// Redact returns s with only the prefix of each secret text in it, whatever its case. Pure.
func Redact(s string) string { return secretText().ReplaceAllString(s, "${1}REDACTED") }
