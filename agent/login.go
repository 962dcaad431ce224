package agent

import (
	"warden/api"
	"warden/internal/sensitive"
)

// login returns the login that a reference means; the zero value where this node does not have it, which may well have the image.
func (a *Agent) login(ref *api.SecretReference) (l sensitive.Login) {
	if ref == nil {
		return l
	}
	value, held := a.secrets.copy(versionID(ref.GetSecretId(), ref.GetVersion()))
	if !held {
		return l
	}
	defer value.Wipe()
	l, _ = sensitive.ParseLogin(value) // the copy is this function's own: nobody has wiped it
	return l
}
