package api

import (
	"context"
	"errors"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden"
)

func TestFromErrorGivesTheCauseOfAFailedDial(t *testing.T) {
	const cause = `reaching "m2": connection refused`
	conn, err := grpc.NewClient("passthrough:///m2", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return nil, errors.New(cause) }))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = NewControlClient(conn).WhoAmI(t.Context(), &WhoAmIRequest{})
	if got := FromError(err); got.Error() != cause || warden.CodeOf(got) != warden.CodeUnavailable {
		t.Errorf("FromError(%v) = %v, want %s", err, got, cause)
	}
}
