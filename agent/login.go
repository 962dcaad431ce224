package agent

import (
	"warden/api"
	"warden/internal/sensitive"
)

// login returns the registry login that ref refers to. If this node does not hold the login, it
// returns the zero value and no error, because the node may already have the image.
func (a *Agent) login(ref *api.SecretReference) (l sensitive.Login) {
	if ref == nil {
		return l
	}
	value, held := a.secrets.copy(versionID(ref.GetSecretId(), ref.GetVersion()))
	if !held {
		return l
	}
	defer value.Wipe()
	l, _ = sensitive.ParseLogin(value) // cannot fail, because nobody else can wipe this copy
	return l
}
