package secrets

import (
	"bytes"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/clients/specrule"
	"warden/secrets/recipe"
	"warden/store"
)

// checkSource checks that a request has either a value or a recipe. A request with a recipe never
// has a value, so a manager that does not know recipes refuses the request as empty.
func checkSource(op string, kind api.Kind, data []byte, asked *api.SecretRecipe) error {
	switch {
	case asked == nil:
		return specrule.CheckValue(op, kind, data)
	case kind == api.Kind_KIND_CONFIG:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a config cannot be generated, because its value is not confidential"),
			"use a secret")
	case len(data) > 0:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the request has both a value and a recipe"), "leave one of them out")
	}
	return nil
}

// newValue returns the value for the current version of next, and sets next.Recipe to match. The
// value is generated if asked is set, and is a copy of data otherwise. The caller wipes the value.
func newValue(v *store.View, op string, next *api.Secret, data []byte, asked *api.SecretRecipe) (_ []byte, err error) {
	switch {
	case asked == nil:
		next.Recipe, next.RotateEveryNs = nil, 0
		return bytes.Clone(data), nil
	case next.TemplateDriver != "":
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a template cannot be generated"),
			"generate a separate secret, and insert that secret into the template with {{secret \"NAME\"}}")
	case EvictionPending(v.Whole()):
		// The keyset is replaced only after the manager has left raft. Until then, that manager
		// might receive the value, and could open it.
		return nil, warden.Hint(warden.Errorf(warden.CodeConflict, op, "a removed manager still knows the key that would seal the value"),
			"try again in a moment; if the refusal stays, restart the leader's daemon, so that the next leader replaces the key")
	}
	if next.Recipe, err = recipe.Complete(asked, next.Recipe); err != nil {
		return nil, warden.Wrap(op, err)
	}
	return recipe.Generate(next.Recipe), nil
}

// EvictionPending reports whether the keys that an evicted manager knows are still in use.
func EvictionPending(v *store.View) bool {
	return slices.ContainsFunc(v.Tombstones(), v.Cluster().HasKeysKnownTo)
}
