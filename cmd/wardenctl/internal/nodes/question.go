package nodes

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
)

// randomAnswer is the answer that asks for a random value.
const randomAnswer = "random"

// newValue returns the next value of a supplied secret. It asks at the terminal, unless generate is
// set. Errors: CodeDenied if the user skips the secret or cannot be asked; those of the prompt.
func newValue(r *report, s *api.Secret, generate bool) (value []byte, random bool, err error) {
	if !generate {
		value, err = askForValue(r, s)
		if err == nil && len(value) == 0 {
			return nil, false, warden.Errorf(warden.CodeDenied, "", "secret %s was skipped", s.GetName())
		}
		if err != nil || string(value) != randomAnswer {
			return value, false, err
		}
	}
	raw := make([]byte, 32)
	defer clear(raw)
	rand.Read(raw) // never fails
	return base64.RawURLEncoding.AppendEncode(nil, raw), true, nil
}

// askForValue asks until the prompt accepts an answer, which may be empty.
func askForValue(r *report, s *api.Secret) ([]byte, error) {
	c, name := r.c, s.GetName()
	// The managers chose the name, and could make it look like that of a guarded secret.
	if folder, err := c.Guarded(); folder != nil || err != nil {
		return nil, warden.Errorf(warden.CodeDenied, "",
			"with a folder of guarded zones, this command does not ask for the value of secret %s", name)
	}
	t := c.Terminal()
	if t == nil {
		return nil, warden.Errorf(warden.CodeDenied, "", "secret %s is not generated, and there is no terminal to ask for its new value", name)
	}
	if r.cmd.Context().Err() == nil {
		introduce(r, s)
	}
	for {
		value, err := t.Ask(r.cmd.Context(), "new value of secret "+ui.Clean(name)+" (Enter skips)", warden.SecretBytesMax)
		if code := warden.CodeOf(err); code != warden.CodeInvalid && code != warden.CodeTooLarge {
			return value, err
		}
		if e, ok := errors.AsType[*warden.Error](err); ok && e.Err != nil {
			err = e.Err // the prompt already names the secret
		}
		c.Warn("secret %s: %v; try again", name, err)
	}
}

// introduce prints what the user must know before the question for the secret's value.
func introduce(r *report, s *api.Secret) {
	say := func(text string) { fmt.Fprint(r.c.Stderr, ui.Wrap(ui.Clean(text), "", ui.Columns(r.c.Stderr))) }
	if !r.asked {
		say(`The node is locked out. Type a new value for each secret, or "` + randomAnswer + `" for a random one that only tasks see. ` +
			"Change the value where it is checked too, such as in the database, or logins fail and the stolen value still works.")
	}
	r.asked = true
	if stack := stackOf(s); stack != "" {
		say("Secret " + s.GetName() + " comes from a file of stack " + stack + ". Change that file too.")
	}
}
