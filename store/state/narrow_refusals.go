package state

import (
	"warden"
	"warden/api"
	"warden/policy"
)

// This file keeps other zones out of the texts that the apply writes. Those texts are stored, so a
// narrowed view cannot edit them later.

// mention returns how a refusal may refer to a record that is in the way of the command, such as
// "service web". It gives the name only if the reader of the refusal sees the record.
func (x *tx) mention(r Record, name string) string {
	kind, _ := Unwrap(Wrap(r))
	if s := x.reader(); s != nil && !s.sees(x.base, r) {
		return "a " + Noun(kind) + " of another zone"
	}
	return Noun(kind) + " " + name
}

// reader returns the sight of whoever reads the command's refusal, or nil if the reader sees
// everything. The reader is the command's author, with one exception: the refusal of an automatic
// rollback becomes the message of the service's update, which the deployers of its zone read.
func (x *tx) reader() *sight {
	if x.version() < warden.OperatorsVersion {
		return nil
	}
	if a := x.cmd.GetActor(); a.GetKind() == policy.KindOperator {
		return sightOf(first[*api.Operator](x.base, api.Kind_KIND_OPERATOR, byID, a.GetId()))
	}
	for _, op := range x.cmd.GetOperations() {
		// Only the orchestrator gives a message.
		if back := op.GetRollBack(); back.GetMessage() != "" {
			s := first[*api.Service](x.base, api.Kind_KIND_SERVICE, byID, back.GetServiceId())
			return &sight{view: extent{zones: []string{s.GetSpec().GetTask().GetZone()}}}
		}
	}
	return nil
}

// confinedMessage returns the update status to store when the service s stops recording that it had
// the spec other. If that spec is in another zone, the message may quote tasks or secrets of that
// zone, and redactedService could no longer tell. The message is then replaced.
func (x *tx) confinedMessage(s *api.Service, other *api.ServiceSpec) *api.UpdateStatus {
	status := s.GetUpdateStatus()
	if x.version() < warden.OperatorsVersion || status.GetMessage() == "" || other.GetTask().GetZone() == s.GetSpec().GetTask().GetZone() {
		return status
	}
	status = api.Shallow(status)
	status.Message = "the move to another zone failed; `wardenctl service ps " + s.GetSpec().GetName() + "` shows why"
	return status
}
