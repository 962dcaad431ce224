package control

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

// request is the ID of one call. A call that is repeated with the same ID, after a lost reply or a
// change of leader, takes effect once. To that end, the replicated state stores command results by
// request ID, and the IDs of created objects are derived from the request ID. The ID is random
// unless the caller chose one.
type request string

// requestMax leaves room for the number of an attempt.
const requestMax = warden.RequestIDMax - 4

func parseRequest(id string) (request, error) {
	if err := api.CheckRequestID(id, requestMax); err != nil {
		return "", warden.Wrap("reading the request ID", err)
	}
	return request(id), nil
}

// requestOf returns the caller's own request ID, from the incoming metadata, or a new one. An
// operator's request ID is hashed with the operator's ID, so that nobody can use up another
// operator's request IDs, or read their results.
func requestOf(ctx context.Context, a *api.Actor) (request, error) {
	chosen := metadata.ValueFromIncomingContext(ctx, api.RequestIDKey)
	if len(chosen) == 0 {
		return request(warden.NewID()), nil
	}
	r, err := parseRequest(chosen[0])
	if err != nil || a.Kind != policy.KindOperator {
		return r, err
	}
	sum := sha256.Sum256([]byte("warden request\x00" + a.Id + "\x00" + string(r)))
	return request(warden.Base36(sum[:16], warden.IDLength)), nil
}

// attempt returns the request ID for the command of attempt n, counted from 0. The IDs cannot
// collide, because a caller's request ID never contains '#'.
func (r request) attempt(n int) string {
	if n == 0 {
		return string(r)
	}
	return string(r) + "#" + strconv.Itoa(n)
}

// newID returns the ID of the object of the kind that the call creates.
func (r request) newID(clusterID string, kind api.Kind) string {
	sum := sha256.Sum256([]byte("warden object\x00" + clusterID + "\x00" + store.Noun(kind) + "\x00" + string(r)))
	return warden.Base36(sum[:16], warden.IDLength)
}

// effect returns the stored result of an earlier successful attempt with this ID, or nil.
func (r request) effect(v *store.View) *api.Result {
	for n := range attemptsMax {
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
func (r request) changedSince(v *store.View, refused error) error {
	if refused == nil || api.Transient(refused) || warden.CodeOf(refused) == warden.CodeInvalid {
		return refused
	}
	if res := r.effect(v); res != nil {
		return doneBefore(res.Index, refused)
	}
	return refused
}

// findEffect returns the index at which an earlier call with this request ID took effect, or 0.
// Unlike effect, it asks the cluster, by proposing to delete ref. The object must not exist, so the
// proposal can succeed only by returning a stored result.
func (s *call) findEffect(ctx context.Context, kind api.Kind, ref string) (uint64, error) {
	// The stored results are enough for an operator. The proposal would let any operator fill the
	// log, and its refusal would reveal whether ref is the ID of a hidden object.
	if s.actor.Kind == policy.KindOperator {
		v, err := s.fresh(ctx)
		if err != nil {
			return 0, err
		}
		return s.request.effect(v).GetIndex(), nil
	}
	op := &api.Operation{Of: &api.Operation_Delete{Delete: &api.Delete{Kind: kind, Id: ref}}}
	for n := range attemptsMax {
		res, err := s.cfg.Store.Propose(ctx, &api.Command{Actor: s.actor, RequestId: s.request.attempt(n), Operations: []*api.Operation{op}})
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

// doneBefore returns the error for a call whose request ID already took effect at index. why is the
// reason that the call cannot be repeated; nil means that the created object no longer exists.
func doneBefore(index uint64, why error) error {
	if why == nil {
		why = errors.New("the object that it created no longer exists, or the request ID was already used for another request")
	}
	return warden.Hint(warden.Errorf(warden.CodeConflict, "repeating a call", "this request was applied at index %d, and others have changed the object since: %w", index, why),
		"check the current state before you make the change again, and use a new request ID")
}

// usedBefore refuses a request ID that belongs to another request.
func usedBefore(op string) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the request ID was already used for another request"), "use a different ID for each request")
}
