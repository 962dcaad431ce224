package workloadapi

import (
	"strings"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/jwtbundle"
	"github.com/spiffe/go-spiffe/v2/proto/spiffe/workload"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	spiffejwt "github.com/spiffe/go-spiffe/v2/svid/jwtsvid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"warden/internal/keys/jwtsvid"
)

// token is a JWT-SVID of the task. The child cannot sign, so it hands out only the tokens that a
// manager has sent.
type token struct {
	text    string
	expires time.Time
}

// setTokens reads an OIDC key set, and tokens with spaces between them.
func (c *credentials) setTokens(keySet []byte, tokens string) (err error) {
	c.tokens = map[string]token{}
	for text := range strings.FieldsSeq(tokens) {
		claims, _, err := jwtsvid.Peek(text)
		if err != nil {
			return err
		}
		c.tokens[claims.Audience] = token{text, time.Unix(claims.Expiry, 0)}
	}
	c.jwtBundle, err = jwtsvid.ForSPIFFE(keySet)
	return err
}

// answerOnce serves a call that has one request and one answer.
func answerOnce[R proto.Message](e *endpoint, stream grpc.ServerStream, request R, respond func(*credentials, R) (proto.Message, error)) error {
	if err := receiveRequest(stream, request); err != nil {
		return err
	}
	c := e.current.Load()
	if c.id == "" {
		return status.Error(codes.Unavailable, "this task has no identity yet")
	}
	answer, err := respond(c, request)
	if err != nil {
		return err
	}
	return stream.SendMsg(answer)
}

func fetchToken(c *credentials, r *workload.JWTSVIDRequest) (proto.Message, error) {
	if len(r.Audience) == 0 {
		return nil, status.Error(codes.InvalidArgument, "the request names no audience")
	}
	switch t, ok := c.tokens[r.Audience[0]]; {
	case r.SpiffeId != "" && r.SpiffeId != c.id:
		return nil, status.Error(codes.PermissionDenied, "this task has only the SPIFFE ID "+c.id)
	case len(r.Audience) > 1:
		return nil, status.Error(codes.PermissionDenied, "each of Warden's tokens has one audience; ask for one at a time")
	case !ok:
		return nil, status.Error(codes.PermissionDenied,
			"this task has no token for that audience; the service must name it with --audience, and the zone must allow it")
	case time.Now().After(t.expires):
		return nil, status.Error(codes.Unavailable, "the token has expired, and its renewal needs a manager")
	default:
		return &workload.JWTSVIDResponse{Svids: []*workload.JWTSVID{{SpiffeId: c.id, Svid: t.text}}}, nil
	}
}

func validateToken(c *credentials, r *workload.ValidateJWTSVIDRequest) (proto.Message, error) {
	if r.Audience == "" || r.Svid == "" {
		return nil, status.Error(codes.InvalidArgument, "the request needs a token and an audience")
	}
	domain, err := spiffeid.TrustDomainFromString(c.domain)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	bundle, err := jwtbundle.Parse(domain, c.jwtBundle)
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	svid, err := spiffejwt.ParseAndValidate(r.Svid, bundle, []string{r.Audience})
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	claims, err := structpb.NewStruct(svid.Claims)
	if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return &workload.ValidateJWTSVIDResponse{SpiffeId: svid.ID.String(), Claims: claims}, nil
}
