package join

import (
	"net/netip"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/advertise"
	"warden/api"
	"warden/internal/lazy"
	"warden/internal/state/hostname"
	"warden/tokens"
)

var versionPattern = lazy.Regexp(`^[A-Za-z0-9.+_~-]*$`)

// ParseRequest parses a JoinRequest from the body of a frame, and checks the length and character
// set of every field. It drops unknown fields from newer versions. It checks only the size of the
// CSR; package ca verifies the CSR after the token is proven. Errors: CodeInvalid, CodeTooLarge.
// Pure.
func ParseRequest(body []byte) (*api.JoinRequest, error) {
	const op = "parsing join request"
	bad := func(what string) (*api.JoinRequest, error) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "%s", what)
	}
	if len(body) > warden.JoinFrameMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", len(body), warden.JoinFrameMax)
	}
	r := new(api.JoinRequest)
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, r); err != nil {
		return bad("it is not a JoinRequest")
	}
	switch {
	case r.Oidc != nil:
		return parseOIDC(r)
	case !tokens.ValidID(r.TokenId):
		return bad("the token ID is malformed")
	case len(r.Csr) == 0:
		return bad("there is no CSR")
	case len(r.Csr) > warden.CSRBytesMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "a CSR of %d bytes; the limit is %d", len(r.Csr), warden.CSRBytesMax)
	case len(r.Proof) != proofSize:
		return bad("the proof is malformed")
	case r.Login && describesNode(r):
		return bad("a login has fields that describe a node")
	case !r.Login && hostname.Check(r.Hostname) != nil:
		return nil, warden.Wrap(op, hostname.Check(r.Hostname))
	case len(r.Version) > versionMax || !versionPattern().MatchString(r.Version):
		return bad("the version is malformed")
	}
	switch r.Availability {
	case api.Availability_AVAILABILITY_UNSPECIFIED, api.Availability_AVAILABILITY_ACTIVE, api.Availability_AVAILABILITY_PAUSE, api.Availability_AVAILABILITY_DRAIN:
	default:
		return bad("the availability is unknown")
	}
	if r.Advertise != "" {
		if _, err := (advertise.Host{Seen: netip.IPv6Loopback()}).Address(r.Advertise); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	return r, nil
}

// describesNode reports whether the request has a field that only a node may send.
func describesNode(r *api.JoinRequest) bool {
	return r.Approve || r.Withdraw || r.Answers || r.Hostname != "" || r.Advertise != ""
}
