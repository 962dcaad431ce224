package keeper

import (
	"maps"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/jwtsvid"
)

// documents holds the public files with which tokens are verified. The zero value stands for no
// files.
type documents struct{ keySet, discovery string }

// documentsOf checks the bounds of a request's part about tokens, and returns its documents.
// Without an issuer, the tasks get empty documents.
func documentsOf(req *api.IdentifyRequest) (documents, error) {
	if len(req.TokenKeys) > warden.IdentityBundleMax || len(req.Tokens) > warden.IdentityBatchMax ||
		len(req.Audiences) > warden.ZoneAudiencesMax || len(req.Issuer) > warden.IssuerBytes {
		return documents{}, warden.Errorf(warden.CodeInvalid, "", "the request has too many tokens, keys or audiences, or too long an issuer")
	}
	keySet, err := jwtsvid.KeySet(req.TokenKeys)
	d := documents{keySet: string(keySet), discovery: "{}"}
	if req.Issuer != "" {
		d.discovery = string(jwtsvid.Discovery(req.Issuer))
	}
	return d, warden.Recode(warden.CodeInvalid, "", err)
}

// tokenSet holds the tokens of a task, which a manager has signed together. It never changes.
type tokenSet struct {
	byAudience map[string]string // see executor.IdentityFiles.Tokens
	claims     jwtsvid.Claims    // of one of the tokens
	keyID      string
}

// newTokenSet returns a set with an entry for each of the audiences. It ignores the tokens that
// are empty or have another audience.
func newTokenSet(audiences, tokens []string) (*tokenSet, error) {
	s := &tokenSet{byAudience: map[string]string{}}
	for _, audience := range audiences {
		s.byAudience[audience] = ""
	}
	for _, token := range tokens {
		if token == "" {
			continue
		}
		claims, keyID, err := jwtsvid.Peek(token)
		if err != nil {
			return nil, warden.Recode(warden.CodeInvalid, "", err)
		}
		if slices.Contains(audiences, claims.Audience) {
			s.byAudience[claims.Audience], s.claims, s.keyID = token, claims, keyID
		}
	}
	return s, nil
}

// all returns the tokens by audience. s may be nil.
func (s *tokenSet) all() map[string]string {
	if s == nil {
		return nil
	}
	return s.byAudience
}

// covers reports whether s has a token for each of the audiences. s may be nil.
func (s *tokenSet) covers(audiences []string) bool {
	return !slices.ContainsFunc(audiences, func(a string) bool { return s.all()[a] == "" })
}

// without returns a set that lacks the token for an audience. s may be nil.
func (s *tokenSet) without(audience string) *tokenSet {
	if s.all()[audience] == "" {
		return s
	}
	next := *s
	next.byAudience = maps.Clone(s.byAudience)
	next.byAudience[audience] = ""
	return &next
}

// due is like svid.due. allowed lists the task's audiences that its zone allows, and must not be
// empty.
func (s *tokenSet) due(req *api.IdentifyRequest, allowed []string, ttl time.Duration) time.Time {
	now := time.Unix(0, req.TimeNs)
	if !s.covers(allowed) {
		return now
	}
	issued := time.Unix(s.claims.IssuedAt, 0)
	signerChanged := s.keyID != req.TokenKeyId || s.claims.Issuer != req.Issuer
	lifetimeChanged := s.claims.Lifetime() != ttl
	notValidYet := issued.Sub(now) > warden.LeafBackdate
	if signerChanged || lifetimeChanged || notValidYet {
		return now
	}
	return issued.Add(ttl/3 - ttl/100)
}

// tokens is the part of a Task that deals with tokens.
type tokens struct {
	audiences []string
	set       *tokenSet // nil until the first tokens arrive
	asked     bool      // the last reply has asked for the task's tokens
	refusal   error     // why the task does not get the tokens that are due
	withheld  error     // names the audiences that the zone does not allow
	retry     time.Time // no reply asks for the task's tokens before this time
}

// WantTokens records the audiences of the task. They never change while the task runs.
func (t *Task) WantTokens(audiences []string) {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.tokens.audiences = audiences
}

// reviewTokens is like review, for the task's tokens. The node's clock does not matter here,
// because other hosts verify the tokens. The caller holds Keeper.mu.
func (t *Task) reviewTokens(req *api.IdentifyRequest, reply *api.IdentifyReply, now time.Time) {
	k := &t.tokens
	k.asked = false
	if !t.wanted {
		return
	}
	allowed := k.restrict(req.Audiences)
	if len(allowed) == 0 {
		k.refusal = nil
		return
	}
	ttl := min(warden.IdentityTokenTTL, time.Duration(req.TtlNs))
	if due := k.set.due(req, allowed, ttl); due.After(time.Unix(0, req.TimeNs).Add(ttl / 30)) {
		k.refusal, reply.DueNs = nil, earlier(reply.DueNs, due)
		return
	}
	reply.Settled = false
	if req.TokenKeyId != "" && !now.Before(k.retry) && len(reply.TokensDue) < warden.IdentityBatchMax {
		k.asked, reply.TokensDue = true, append(reply.TokensDue, t.id)
	}
}

// restrict drops the tokens for the audiences that the zone does not allow, and returns the task's
// other audiences.
func (k *tokens) restrict(zone []string) (allowed []string) {
	var others []string
	for _, audience := range k.audiences {
		if slices.Contains(zone, audience) {
			allowed = append(allowed, audience)
		} else {
			others, k.set = append(others, audience), k.set.without(audience)
		}
	}
	if len(others) == 0 {
		k.withheld = nil
		return allowed
	}
	// Keep the old error if the text is the same, so that Task.News does not signal again.
	err := warden.Errorf(warden.CodeWrongZone, "", "the task gets no token for %s, which its zone does not allow", strings.Join(others, ", "))
	if k.withheld == nil || k.withheld.Error() != err.Error() {
		k.withheld = err
	}
	return allowed
}

// install takes a manager's answer, if the task has asked for tokens.
func (k *tokens) install(answer *api.TaskTokens, now time.Time) {
	if !k.asked {
		return
	}
	set, err := newTokenSet(k.audiences, answer.Tokens[:min(len(answer.Tokens), warden.AudiencesMax)])
	if err == nil && set.keyID == "" {
		err = warden.Errorf(warden.CodeDenied, "", "the manager refused: %s", answer.Refusal)
	}
	k.refusal = err
	if err != nil {
		k.retry = now.Add(refusalPause)
		return
	}
	k.set = set
}
