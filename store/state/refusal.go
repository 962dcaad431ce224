package state

import (
	"fmt"

	"warden"
	"warden/api"
)

// A Refusal is the error of a command that may not put or remove a record. Its text names the
// record by ID, and Err has the code and the hint.
type Refusal struct {
	Key
	Removing bool  // The command would have removed the record.
	Err      error // why the command was refused

	noun string
}

// Error returns the text that is stored with the command's result. The words before the colon must
// not change, because managers of the release be0a581 parse them.
func (r *Refusal) Error() string {
	verb := "putting"
	if r.Removing {
		verb = "removing"
	}
	return fmt.Sprintf("%s %s %s: %s", verb, r.noun, warden.Clip(r.ID), r.Err)
}

// Unwrap returns r.Err.
func (r *Refusal) Unwrap() error { return r.Err }

func refusePut(kind api.Kind, id string, why error) error {
	return &Refusal{Key: Key{kind, id}, Err: why, noun: Noun(kind)}
}

func refuseDelete(x *tx, kind api.Kind, id string, why error) error {
	noun := Noun(kind)
	if x.unknown(kind) {
		noun = fmt.Sprint(int(kind))
	}
	return &Refusal{Key: Key{kind, id}, Removing: true, Err: why, noun: noun}
}
