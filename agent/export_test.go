package agent

import (
	"google.golang.org/grpc"

	"warden/api"
)

// Times that the shortest offline limit has to leave room for.
const (
	SilenceMax     = silenceMax
	DialBackoffMax = dialBackoffMax
)

// Assign serves a stream of assignment sets as a session of its own.
func (a *Agent) Assign(stream grpc.BidiStreamingServer[api.AssignmentSet, api.AssignmentAck]) error {
	return newSession(a, "manager").Assign(stream)
}
