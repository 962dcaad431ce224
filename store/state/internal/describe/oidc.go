package describe

import (
	"encoding/hex"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
)

// Logins adds the keys from ID tokens that a change of an operator has added or removed. The field
// "keys" leaves them out, because each login would otherwise list hundreds of keys twice.
func (f *Facts) Logins(old, next *api.Operator) {
	ids := func(o *api.Operator) map[string]bool {
		set := map[string]bool{}
		for _, k := range o.GetKeys() {
			set[k.GetId()] = true
		}
		return set
	}
	if len(old.GetKeys())+len(next.GetKeys()) == 0 {
		return
	}
	had, has := ids(old), ids(next)
	var issued, bindings, expiries, removed []string
	for _, k := range next.GetKeys() {
		if k.GetOidc() != nil && !had[k.Id] {
			issued, bindings = append(issued, k.Id+":"+hex.EncodeToString(k.Hash)), append(bindings, k.Oidc.Binding)
			expiries = append(expiries, TimeText(k.ExpiresNs))
		}
	}
	for _, k := range old.GetKeys() {
		if k.GetOidc() != nil && !has[k.Id] {
			removed = append(removed, k.Id)
		}
	}
	f.Add("issued_key", issued...)
	f.Add("issued_for", bindings...)
	f.Add("issued_until", expiries...)
	f.Add("removed_keys", removed...)
}

// Job adds the run and the commit of the CI job that logs in with the command, if there is one.
func (f *Facts) Job(cmd *api.Command) {
	for _, op := range cmd.GetOperations() {
		if login := op.GetAcceptIdToken(); login != nil {
			f.Add("run", login.GetRun())
			f.Add("commit", login.GetCommit())
			return
		}
	}
}

// issuerText returns what decides whose tokens an issuer admits.
func issuerText(i *api.OIDCIssuer, version uint32) string {
	text := i.GetName() + "=" + i.GetUrl()
	if i.GetClientId() != "" {
		text += " client=" + i.GetClientId()
	}
	if len(i.GetKeys()) > 0 {
		text += " keys=" + digestText(i.GetKeys())
	}
	if i.GetEmailProof() != 0 && version >= warden.MailProofVersion {
		text += " email-proof=" + oidcrule.EmailProofWord(i)
	}
	return text
}
