package inproc_test

import (
	"context"
	"errors"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"warden/api"
	"warden/internal/inproc"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

type service struct{ api.UnimplementedControlServer }

// CreateSecret wipes the value as a manager does, and returns the request ID.
func (service) CreateSecret(ctx context.Context, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	clear(r.Data)
	return &api.ChangeReply{Warnings: metadata.ValueFromIncomingContext(ctx, api.RequestIDKey)}, nil
}

// Events sends SinceIndex events. It then waits for the end of the call if the request has no end.
func (service) Events(r *api.EventsRequest, to grpc.ServerStreamingServer[api.Event]) error {
	for i := range r.SinceIndex {
		if err := to.Send(&api.Event{Index: i}); err != nil {
			return err
		}
	}
	if r.UntilNs == 0 {
		<-to.Context().Done()
	}
	return nil
}

func client() api.ControlClient {
	conn := &inproc.Conn{}
	api.RegisterControlServer(conn, service{})
	return api.NewControlClient(conn)
}

func TestCall(t *testing.T) {
	r := &api.CreateSecretRequest{Data: []byte("value")}
	reply, err := client().CreateSecret(metadata.AppendToOutgoingContext(t.Context(), api.RequestIDKey, "id"), r)
	if err != nil || len(reply.Warnings) != 1 || reply.Warnings[0] != "id" || string(r.Data) != "value" {
		t.Errorf("CreateSecret = %v, %v and the request is %v, want the request ID and an unchanged request", reply, err, r)
	}
	if _, err := client().CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "\xff"}); err == nil {
		t.Error("a request with invalid UTF-8 reached the handler")
	}
	if _, err := api.NewLocalClient(&inproc.Conn{}).Info(t.Context(), &api.InfoRequest{}); status.Code(err) != codes.Unimplemented {
		t.Errorf("Info = %v, want Unimplemented", err)
	}
}

// A stream that was cancelled must not look complete, even if its handler returns nil.
func TestStream(t *testing.T) {
	for _, until := range []int64{0, 1} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stream, err := client().Events(ctx, &api.EventsRequest{SinceIndex: 3, UntilNs: until})
		if err != nil {
			t.Fatal(err)
		}
		for i := range uint64(3) {
			if e, err := stream.Recv(); err != nil || e.Index != i {
				t.Fatalf("Recv = %v, %v, want event %d", e, err, i)
			}
		}
		if until == 0 {
			cancel()
		}
		if _, err := stream.Recv(); until == 0 && status.Code(err) != codes.Canceled || until != 0 && !errors.Is(err, io.EOF) {
			t.Errorf("with until %d, the stream ends with %v", until, err)
		}
	}
}

// Exec returns its input as output, and refuses a start.
func (service) Exec(stream grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]) error {
	for {
		in, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case in.GetStart() != nil:
			return status.Error(codes.PermissionDenied, "no")
		}
		if err := stream.Send(&api.ExecOutput{Of: &api.ExecOutput_Stdout{Stdout: in.GetStdin()}}); err != nil {
			return err
		}
	}
}

// A stream carries messages both ways, and ends with EOF after CloseSend. If the handler fails,
// Send returns EOF and Recv the handler's error.
func TestStreamOfRequests(t *testing.T) {
	for _, refused := range []bool{false, true} {
		stream, err := client().Exec(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, word := range []string{"one", "two"} {
			stream.Send(&api.ExecInput{Of: &api.ExecInput_Stdin{Stdin: []byte(word)}})
			if out, err := stream.Recv(); string(out.GetStdout()) != word {
				t.Errorf("Recv = %v, %v, want %q", out, err, word)
			}
		}
		if !refused {
			stream.CloseSend()
			if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
				t.Errorf("Recv after CloseSend = %v, want EOF", err)
			}
			continue
		}
		stream.Send(&api.ExecInput{Of: &api.ExecInput_Start{Start: &api.ExecStart{}}})
		if err := stream.Send(&api.ExecInput{}); !errors.Is(err, io.EOF) {
			t.Errorf("Send after the handler's end = %v, want EOF", err)
		}
		if _, err := stream.Recv(); status.Code(err) != codes.PermissionDenied {
			t.Errorf("Recv = %v, want the handler's error", err)
		}
	}
}
