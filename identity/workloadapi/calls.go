package workloadapi

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/spiffe/go-spiffe/v2/proto/spiffe/workload"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// securityHeader must be "true" in each call. A program that is tricked into forwarding a
	// request does not set the header.
	securityHeader = "workload.spiffe.io"

	headersMax = 8 << 10 // bytes of a call's headers
	messageMax = 8 << 10 // bytes of a request; the largest has a token and its audience
)

func newGRPCServer() *grpc.Server {
	return grpc.NewServer(
		// With a registered service, gRPC would wait for the request of a unary call before any
		// handler could count the call.
		grpc.UnknownServiceHandler(handle),
		// A client waits silently at this limit, so this limit is above the limit of a task's
		// calls.
		grpc.MaxConcurrentStreams(callsShared/16),
		grpc.MaxHeaderListSize(headersMax),
		grpc.MaxRecvMsgSize(messageMax),
		grpc.StaticStreamWindowSize(64<<10),
		grpc.ReadBufferSize(1<<10),
		grpc.WriteBufferSize(4<<10),
		grpc.ConnectionTimeout(patience),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second / 2, PermitWithoutStream: true}),
	)
}

// handle answers every call. The standard prescribes Unavailable for a server that sheds load.
func handle(_ any, stream grpc.ServerStream) error {
	p, _ := peer.FromContext(stream.Context())
	c := p.Addr.(caller).conn
	e := c.endpoint
	e.work.ReserveN(time.Now(), callCost) // delays the next read
	switch {
	case !slices.Equal(metadata.ValueFromIncomingContext(stream.Context(), securityHeader), []string{"true"}):
		return status.Error(codes.InvalidArgument, "the call lacks the header `"+securityHeader+": true`")
	case c.isExcess:
		return status.Error(codes.Unavailable, "this task has too many connections to the Workload API; close some, or share one client")
	case !e.calls.Take():
		return status.Error(codes.Unavailable, "this task has too many open calls to the Workload API; end some, or share one source")
	}
	defer e.calls.Give()
	switch method, _ := grpc.MethodFromServerStream(stream); method {
	case workload.SpiffeWorkloadAPI_FetchX509SVID_FullMethodName:
		return follow(e, stream, svidResponse)
	case workload.SpiffeWorkloadAPI_FetchX509Bundles_FullMethodName:
		return follow(e, stream, bundleResponse)
	case workload.SpiffeWorkloadAPI_FetchJWTBundles_FullMethodName:
		return follow(e, stream, jwtBundleResponse)
	case workload.SpiffeWorkloadAPI_FetchJWTSVID_FullMethodName:
		return answerOnce(e, stream, &workload.JWTSVIDRequest{}, fetchToken)
	case workload.SpiffeWorkloadAPI_ValidateJWTSVID_FullMethodName:
		return answerOnce(e, stream, &workload.ValidateJWTSVIDRequest{}, validateToken)
	}
	return status.Error(codes.Unimplemented, "Warden's Workload API does not have this call")
}

// responder returns the message that takes a client from the credentials old to the credentials
// now, or nil if nothing has changed for the client. key is the private key of the newer
// credentials.
type responder func(old, now *credentials, key []byte) proto.Message

// follow answers with the task's credentials, and again whenever they change, until the call ends.
// A slow client skips versions.
func follow(e *endpoint, stream grpc.ServerStream, respond responder) error {
	err := receiveRequest(stream, &emptypb.Empty{})
	for old := new(credentials); err == nil; {
		now := e.current.Load()
		// Use fails if the key is wiped. Then a newer version exists, or the call is about to end.
		_ = now.key.Use(func(key []byte) error {
			if m := respond(old, now, key); m != nil {
				err = stream.SendMsg(m)
			}
			old = now
			return nil
		})
		if err != nil {
			break
		}
		select {
		case <-now.replaced:
		case <-stream.Context().Done():
			err = stream.Context().Err()
		}
	}
	return err
}

// receiveRequest reads the request of a call, up to the end of the client's side of the stream.
// Otherwise gRPC would store whatever else the client sends.
func receiveRequest(stream grpc.ServerStream, request proto.Message) error {
	if err := stream.RecvMsg(request); err != nil {
		return err
	}
	if err := stream.RecvMsg(&emptypb.Empty{}); err != io.EOF {
		return cmp.Or(err, status.Error(codes.InvalidArgument, "the call has more than one request"))
	}
	return nil
}

func svidResponse(old, now *credentials, key []byte) proto.Message {
	if bytes.Equal(old.chain, now.chain) && bytes.Equal(old.bundle, now.bundle) {
		return nil
	}
	return &workload.X509SVIDResponse{Svids: []*workload.X509SVID{{SpiffeId: now.id, X509Svid: now.chain, X509SvidKey: key, Bundle: now.bundle}}}
}

func bundleResponse(old, now *credentials, _ []byte) proto.Message {
	if bytes.Equal(old.bundle, now.bundle) {
		return nil
	}
	return &workload.X509BundlesResponse{Bundles: map[string][]byte{now.domain: now.bundle}}
}

// jwtBundleResponse answers even if the cluster has no key for tokens. After a refusal, a client
// that waits for both kinds of bundle, such as the BundleSource of go-spiffe, would never start.
func jwtBundleResponse(old, now *credentials, _ []byte) proto.Message {
	if bytes.Equal(old.jwtBundle, now.jwtBundle) {
		return nil
	}
	return &workload.JWTBundlesResponse{Bundles: map[string][]byte{now.domain: now.jwtBundle}}
}
