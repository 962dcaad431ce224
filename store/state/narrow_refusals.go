package state

import (
	"warden"
	"warden/api"
	"warden/policy"
)

// mention returns how a refusal may refer to a record that is in the way of the command, such as
// "service web". It gives the name only if the command's author sees the record, because the result
// of a command goes to its author as it is stored.
func (x *tx) mention(r Record, name string) string {
	kind, _ := Unwrap(Wrap(r))
	if a := x.cmd.GetActor(); a.GetKind() == policy.KindOperator && x.version() >= warden.OperatorsVersion {
		if !sightOf(first[*api.Operator](x.base, api.Kind_KIND_OPERATOR, byID, a.GetId())).sees(x.base, r) {
			return "a " + Noun(kind) + " of another zone"
		}
	}
	return Noun(kind) + " " + name
}
