package compose

import (
	"warden"
	"warden/api"
	"warden/secrets/recipe"
)

// This file has x-warden.generate, which lets the leader make the value of a secret.

func secretExtensionShape() *shape {
	settings := object(keys{"enabled": aBool, "length": between(1, recipe.LengthMax), "alphabet": aText})
	s := zonesShape()
	s.keys["generate"] = settings.spelled(longKey("enabled")).merged(mergeAlways)
	s.keys["rotate_every"] = periodShape()
	return s
}

// recipe returns the recipe that the secret n asks for, or nil if the secret is not generated.
// After an error it returns the default recipe, so that a missing value is not reported as well.
func (c *converter) recipe(o Origin, n *node) *api.SecretRecipe {
	x := o.from("Generate", n.get("x-warden", "generate"))
	if c.failedAt(n, "x-warden.generate") {
		return &api.SecretRecipe{}
	}
	if x == nil || x.get("enabled").str() == "false" {
		return nil
	}
	for _, key := range []string{"file", "environment", "driver", "driver_opts", "template_driver"} {
		if other := n.get(key); other != nil {
			c.fail(other, "contradicts x-warden.generate", "remove one of them")
		}
	}
	asked := &api.SecretRecipe{Length: uint32(x.get("length").uint())}
	var err error
	if alphabet := x.get("alphabet"); alphabet != nil {
		if asked.Alphabet, err = recipe.ParseAlphabet(alphabet.text); err != nil {
			// The error may quote the value of a variable.
			c.fail(alphabet, alphabet.shown()+" is not an alphabet", warden.HintOf(err))
			return &api.SecretRecipe{}
		}
	}
	if _, err := recipe.Complete(asked, nil); err != nil {
		c.fail(x, err.Error(), warden.HintOf(err))
		return &api.SecretRecipe{}
	}
	return asked
}
