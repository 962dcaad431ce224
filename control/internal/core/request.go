package core

import (
	"context"
	"crypto/sha256"
	"errors"
	"strconv"

	"google.golang.org/grpc/metadata"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
)

// Request is the ID of one call. A call that is repeated with the same ID, after a lost reply or a
// change of leader, takes effect once. To that end, the replicated state stores command results by
// request ID, and the IDs of created objects are derived from the request ID. The ID is random
// unless the caller chose one.
type Request string

// requestMax leaves room for the number of an attempt.
const requestMax = warden.RequestIDMax - 4

func parseRequest(id string) (Request, error) {
	if err := api.CheckRequestID(id, requestMax); err != nil {
		return "", warden.Wrap("reading the request ID", err)
	}
	return Request(id), nil
}

// RequestOf returns the caller's own request ID, from the incoming metadata, or a new one. An
// operator's request ID is hashed with the operator's ID, so that nobody can use up another
// operator's request IDs, or read their results.
func RequestOf(ctx context.Context, a *api.Actor) (Request, error) {
	chosen := metadata.ValueFromIncomingContext(ctx, api.RequestIDKey)
	if len(chosen) == 0 {
		return Request(warden.NewID()), nil
	}
	r, err := parseRequest(chosen[0])
	if err != nil || a.Kind != policy.KindOperator {
		return r, err
	}
	sum := sha256.Sum256([]byte("warden request\x00" + a.Id + "\x00" + string(r)))
	return Request(warden.Base36(sum[:16], warden.IDLength)), nil
}

// attempt returns the request ID for the command of attempt n, counted from 0. The IDs cannot
// collide, because a caller's request ID never contains '#'.
func (r Request) attempt(n int) string {
	if n == 0 {
		return string(r)
	}
	return string(r) + "#" + strconv.Itoa(n)
}

// NewID returns the ID of the object of the kind that the call creates.
func (r Request) NewID(clusterID string, kind api.Kind) string {
	sum := sha256.Sum256([]byte("warden object\x00" + clusterID + "\x00" + store.Noun(kind) + "\x00" + string(r)))
	return warden.Base36(sum[:16], warden.IDLength)
}

// Effect returns the stored result of an earlier successful attempt with this ID, or nil.
func (r Request) Effect(v *store.View) *api.Result {
	for n := range AttemptsMax {
		switch res := v.Result(r.attempt(n)); {
		case res != nil && res.Code == "":
			return res
		case res == nil || res.Code != string(warden.CodeConflict):
			return nil
		}
	}
	return nil
}

// changedSince turns a refusal into CodeConflict if the same call succeeded earlier, which means
// that someone has since changed or removed the object. It returns other errors unchanged.
func (r Request) changedSince(v *store.View, refused error) error {
	if refused == nil || api.Transient(refused) || warden.CodeOf(refused) == warden.CodeInvalid {
		return refused
	}
	if res := r.Effect(v); res != nil {
		return DoneBefore(res.Index, refused)
	}
	return refused
}

// FindEffect returns the index at which an earlier call with this request ID took effect, or 0.
// Unlike Effect, it asks the cluster, by proposing to delete ref. The object must not exist, so the
// proposal can succeed only by returning a stored result.
func (s *Call) FindEffect(ctx context.Context, kind api.Kind, ref string) (uint64, error) {
	// The stored results are enough for an operator. The proposal would let any operator fill the
	// log, and its refusal would reveal whether ref is the ID of a hidden object. A trial
	// proposes nothing.
	if s.Actor.Kind == policy.KindOperator || s.Trial != nil {
		v, err := s.Fresh(ctx)
		if err != nil {
			return 0, err
		}
		return s.Request.Effect(v).GetIndex(), nil
	}
	op := &api.Operation{Of: &api.Operation_Delete{Delete: &api.Delete{Kind: kind, Id: ref}}}
	for n := range AttemptsMax {
		res, err := s.Store.Propose(ctx, &api.Command{Actor: s.Actor, RequestId: s.Request.attempt(n), Operations: []*api.Operation{op}})
		switch {
		case err == nil:
			return res.GetIndex(), nil
		case res == nil: // nothing was decided
			return 0, err
		case warden.CodeOf(err) != warden.CodeConflict:
			return 0, nil
		}
	}
	return 0, nil
}

// DoneBefore returns the error for a call whose request ID already took effect at index. why is the
// reason that the call cannot be repeated; nil means that the created object no longer exists.
func DoneBefore(index uint64, why error) error {
	if why == nil {
		why = errors.New("the object that it created no longer exists, or the request ID was already used for another request")
	}
	return warden.Hint(warden.Errorf(warden.CodeConflict, "repeating a call",
		"this request was applied at index %d, and others have changed the object since: %w", index, why),
		"check the current state before you make the change again, and use a new request ID")
}

// UsedBefore refuses a request ID that belongs to another request.
func UsedBefore(op string) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the request ID was already used for another request"),
		"use a different ID for each request")
}
