package tokens

import (
	"strings"
	"time"
	"unicode"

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

var invitation = form{"invitation", InvitationPrefix, "copy the whole invitation as `wardenctl operator invite` printed it"}

// ParseInvitation is the inverse of InvitationText. Invitations travel through mail and chat, so it
// ignores what these programs and shells add: white space, invisible characters, quotation marks
// and backslashes. Errors: CodeInvalid with a hint. No error quotes the input.
func ParseInvitation(text string) (Token, error) {
	text = strings.Map(unwrap, text)
	switch {
	case text == "":
		return invitation.bad("it is empty", invitation.again)
	case strings.HasPrefix(text, Prefix), strings.HasPrefix(text, "SWMTKN-"):
		return invitation.bad("it is a join token for a node",
			"a join token is given to `wardenctl swarm join`; to log in, ask an admin to run `wardenctl operator invite NAME`")
	case strings.Index(text, InvitationPrefix) > 0:
		return invitation.bad("other text comes before "+InvitationPrefix, "give only the word that begins with "+InvitationPrefix)
	}
	return invitation.parse(text)
}

// unwrap is the mapping with which ParseInvitation undoes the changes to a pasted text.
func unwrap(r rune) rune {
	switch {
	case unicode.In(r, unicode.White_Space, unicode.Cf, unicode.Quotation_Mark), r == '\\', r == '`':
		return -1
	case unicode.Is(unicode.Pd, r): // a typographic hyphen or dash
		return '-'
	}
	return r
}

// AdmitLogin returns nil if the rule is that of an invitation that can be used at the time now, and
// otherwise an error with a hint. Pure.
//
// Errors: CodeWrongRole for a join token, CodeUsedUp, CodeWrongRoot, CodeRevoked, CodeExpired.
func (r Rule) AdmitLogin(now time.Time) error {
	invite := "ask an admin for a new invitation: `wardenctl operator invite " + r.Operator + "`"
	refuse := func(code warden.Code, hint, format string, args ...any) error {
		return warden.Hint(warden.Errorf(code, "", format, args...), hint)
	}
	switch {
	case r.Operator == "":
		return refuse(warden.CodeWrongRole, "ask an admin to run `wardenctl operator invite NAME`", "the token is a join token for a node, not an invitation")
	case r.UsesMax != 0 && r.Uses >= r.UsesMax:
		return refuse(warden.CodeUsedUp, invite+". If you did not use this one, tell the admin: somebody else has logged in with your name",
			"the invitation has already been used")
	case !r.RootLeftAt.IsZero():
		return refuse(warden.CodeWrongRoot, invite, "the root CA that the invitation names was replaced at %s", warden.FormatTime(r.RootLeftAt))
	case !r.RevokedAt.IsZero():
		return refuse(warden.CodeRevoked, invite, "the invitation was revoked at %s", warden.FormatTime(r.RevokedAt))
	case !now.Before(r.ExpiresAt):
		return refuse(warden.CodeExpired, invite, "the invitation expired at %s, the manager's clock says %s", warden.FormatTime(r.ExpiresAt), warden.FormatTime(now))
	}
	return nil
}
