package tokens

import (
	"strings"

	"warden"
	"warden/internal/sensitive"
)

// InvitationPrefix begins every invitation, so that secret scanners can search for it. The rest of
// an invitation has the format of a join token.
const InvitationPrefix = "WDNINV-1-"

// InvitationText returns the token as it is handed to an operator.
func (t Token) InvitationText() sensitive.Bytes {
	var text string
	t.use(func(secret []byte) {
		text = InvitationPrefix + strings.TrimPrefix(t.public(), Prefix) + warden.Base36(secret, secretWidth)
	})
	return sensitive.New([]byte(text + "-" + checksum(text)))
}
