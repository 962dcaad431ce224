package dockerspec

import (
	"fmt"

	"warden/api"
)

// The texts in this file serve both kinds of deploy. stored is the record before the deploy, and
// source names where the deploy has its value from, such as "the file ./pw.txt".

// Withheld says that a secret keeps its version, because the deploy's value was stolen.
func Withheld(stored *api.Secret, source string) (text, hint string) {
	text = fmt.Sprintf("secret %s keeps version %d, because %s has a value that a compromised node had",
		stored.GetName(), stored.GetCurrentVersion(), source)
	hint = fmt.Sprintf("put the current value or a new one into %s. To use the stolen value anyway, run `wardenctl secret rotate %s FILE`",
		source, stored.GetName())
	return text, hint
}

// UndoneRotation says that a deploy replaces a value that somebody has stored by hand.
func UndoneRotation(stored *api.Secret, source string) (text, hint string) {
	noun := "secret"
	if stored.GetConfig() {
		noun = "config"
	}
	text = fmt.Sprintf("this deploy undoes a manual rotation: the value in %s replaces version %d of %s %s",
		source, stored.GetCurrentVersion(), noun, stored.GetName())
	hint = fmt.Sprintf("to keep the rotated value, put it into %s, or mark the %s `external: true`", source, noun)
	return text, hint
}
