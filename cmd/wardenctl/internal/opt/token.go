package opt

import (
	"strings"

	"warden"
	"warden/tokens"
)

// TokenID returns the ID in the text of a join token or an invitation, so that the secret is
// neither sent nor printed. It returns other references unchanged. Errors: CodeInvalid for a
// damaged text.
func TokenID(ref string) (string, error) {
	parse, list := tokens.Parse, "swarm token ls"
	switch { // IDs have no capital letters. A pasted text may lack its first letters.
	case strings.Contains(ref, "INV"):
		parse, list = tokens.ParseInvitation, "operator inspect NAME"
	case !strings.Contains(ref, "TKN"):
		return ref, nil
	}
	token, err := parse(strings.TrimSpace(ref))
	return token.ID, warden.Hint(err, "it was not revoked: give the whole text, or the ID that `wardenctl "+list+"` shows")
}
