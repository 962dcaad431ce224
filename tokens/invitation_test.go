package tokens_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/tokens"
)

func invitationText(t tokens.Token) (s string) {
	t.InvitationText().Use(func(b []byte) error { s = string(b); return nil })
	return s
}

func TestPastedInvitationsParse(t *testing.T) {
	want := mint(t, [32]byte{1})
	s := invitationText(want)
	for what, pasted := range map[string]string{
		"as printed":             s,
		"white space around":     " \t" + s + "\r\n",
		"wrapped and indented":   s[:40] + "\r\n    " + s[40:80] + "\n" + s[80:],
		"a shell's continuation": s[:70] + " \\\n  " + s[70:],
		"quotation marks":        `"'` + s + `'"`,
		"from a chat":            "`\u201c" + s[:30] + "\u200b\u00ad\u00a0" + s[30:] + "\u201d`",
		"a byte order mark":      "\ufeff" + s,
		"typographic hyphens":    strings.ReplaceAll(s, "-", "\u2011"),
	} {
		if got, err := tokens.ParseInvitation(pasted); err != nil || invitationText(got) != s || got.Key() != want.Key() {
			t.Errorf("ParseInvitation(%s) = %v, %v, want %v", what, got, err, want)
		}
	}
}

func TestMistakenInvitationsAreNamed(t *testing.T) {
	tok := mint(t, [32]byte{1})
	s := invitationText(tok)
	secret := strings.Split(s, "-")[4]
	for _, c := range []struct {
		parse       func(string) (tokens.Token, error)
		input, want string
	}{
		{tokens.ParseInvitation, " \n", "it is empty"},
		{tokens.ParseInvitation, text(tok), "it is a join token"},
		{tokens.ParseInvitation, "WDNKEY-1-" + secret, "it is an unlock key"},
		{tokens.ParseInvitation, "wardenctl login " + s, "other text comes before"},
		{tokens.ParseInvitation, s[1:], "does not begin with WDNINV-1-"},
		{tokens.ParseInvitation, s[:70], "four parts"},
		{tokens.ParseInvitation, s[:20] + s[21:], "mistyped"},
		{tokens.ParseInvitation, s + strings.Repeat("x", warden.TokenTextMax), "more than"},
		{tokens.ParseInvitation, tokens.InvitationPrefix + strings.TrimPrefix(text(tok), tokens.Prefix), "mistyped"},
		{tokens.Parse, s, "it is an invitation"},
	} {
		_, err := c.parse(c.input)
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), c.want) || warden.HintOf(err) == "" {
			t.Errorf("parsing %q = %v, want [invalid] with %q and a hint", c.input, err, c.want)
		} else if strings.Contains(err.Error()+warden.HintOf(err), secret) {
			t.Errorf("the error %q shows the secret", err)
		}
	}
}

// AdmitLogin accepts only a valid, unused invitation, and each refusal hints at `operator invite`.
// An invitation admits no node.
func TestAdmitLogin(t *testing.T) {
	now := time.Now()
	good := tokens.Rule{Operator: "alice", ExpiresAt: now.Add(time.Nanosecond), UsesMax: 1}
	for want, change := range map[warden.Code]func(*tokens.Rule){
		"":                   func(*tokens.Rule) {},
		warden.CodeWrongRole: func(r *tokens.Rule) { r.Operator, r.Role = "", "manager" },
		warden.CodeUsedUp:    func(r *tokens.Rule) { r.Uses, r.ExpiresAt = 1, now },
		warden.CodeExpired:   func(r *tokens.Rule) { r.ExpiresAt = now },
		warden.CodeRevoked:   func(r *tokens.Rule) { r.RevokedAt = now },
		warden.CodeWrongRoot: func(r *tokens.Rule) { r.RootLeftAt = now },
	} {
		rule := good
		change(&rule)
		if err := rule.AdmitLogin(now); warden.CodeOf(err) != want || err != nil && !strings.Contains(warden.HintOf(err), "operator invite") {
			t.Errorf("AdmitLogin(%+v) = %v, want [%s] and a hint to invite", rule, err, want)
		}
	}
	good.Role = "worker"
	if err := good.Admit(tokens.Attempt{Now: now}); warden.CodeOf(err) != warden.CodeWrongRole {
		t.Errorf("Admit with an invitation = %v, want [wrong-role]", err)
	}
}
