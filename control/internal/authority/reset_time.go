package authority

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/store"
)

const resettingTime = "resetting the cluster's time"

// ResetTime takes the cluster's time back to the leader's clock. The same command brings a new
// issuing CA, so every node renews its leaf. This also revokes the leaves that were issued while
// the clock was ahead, and those that the revocation list dropped because they seemed to have
// expired.
func ResetTime(ctx context.Context, s *core.Call, r *api.ResetTimeRequest) (*api.ResetTimeReply, error) {
	var reply *api.ResetTimeReply
	_, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		now, c := time.Now(), api.Clone(v.Cluster())
		ch := core.Change{Kind: api.Kind_KIND_CLUSTER, ID: c.GetId(), Action: s.Rule.Action}
		reply = &api.ResetTimeReply{ToNs: now.UnixNano()}
		if v.CheckTime(now) == nil {
			if s.Request.Effect(v) != nil {
				reply.Done = []string{"an earlier attempt of this command has reset the time; `wardenctl status` shows what is left to do"}
			}
			ch.Already = c.GetMeta()
			return ch, nil
		}
		if err := mayResetTime(c, r.GetForce(), now); err != nil {
			return ch, err
		}
		reply.FromNs, reply.Done = v.Time(), []string{revokedByReset(v)}
		done, todo := replaceCA(ctx, s, v, c, now)
		reply.Done, reply.Todo = append(reply.Done, done...), todo
		ch.Ops = []*api.Operation{store.Put(c, c.Meta.Version), {Of: &api.Operation_ResetTime{ResetTime: &api.ResetTime{}}}}
		return ch, nil
	})
	if err != nil {
		return nil, err
	}
	if reply.FromNs != 0 {
		s.Logger.Warn("reset the cluster's time, and revoked all join tokens and approvals",
			"subject", s.Actor.Kind+":"+s.Actor.Name, "via", s.Actor.Via, "from", warden.FormatTime(time.Unix(0, reply.FromNs)),
			"to", warden.FormatTime(time.Unix(0, reply.ToNs)), "request_id", string(s.Request))
	}
	return reply, nil
}

// mayResetTime returns an error if the leader's clock is probably behind.
func mayResetTime(c *api.Cluster, force bool, now time.Time) error {
	if begin := notBefore(c.GetRootCert()); now.Before(begin) && !force {
		return warden.Hint(warden.Errorf(warden.CodeClock, resettingTime,
			"the leader's clock says %s, but the root CA is only valid from %s", warden.FormatTime(now), warden.FormatTime(begin)),
			"if the clock is behind, correct it. If the root CA was made while the clock was ahead, add --force: the root CA must then be replaced")
	}
	return nil
}

// revokedByReset says how many join tokens, invitations and approvals a reset of the time revokes.
// Pure.
func revokedByReset(v *store.View) string {
	tokens, invitations, approvals := 0, 0, 0
	for _, t := range v.Tokens() {
		switch {
		case t.GetRevokedNs() != 0:
		case t.GetOperatorId() != "":
			invitations++
		default:
			tokens++
		}
	}
	for _, n := range v.Nodes() {
		if n.GetApprovedNs() != 0 {
			approvals++
		}
	}
	text := fmt.Sprintf("revoked all join tokens (%d) and all approvals of nodes (%d)", tokens, approvals)
	if invitations > 0 {
		text += fmt.Sprintf(", and all invitations of operators (%d)", invitations)
	}
	return text
}

// replaceCA puts a new issuing CA into c, and a new root if the present one is not valid yet. If
// the cluster cannot replace a CA by itself, todo tells the operator how. The reset goes ahead all
// the same, because the operator can change nothing before it.
func replaceCA(ctx context.Context, s *core.Call, v *store.View, c *api.Cluster, now time.Time) (done, todo []string) {
	const outsiders = "give programs outside the cluster new revocation lists (`wardenctl swarm ca crl`): theirs may be dated in the future"
	if !now.Before(notBefore(c.GetRootCert())) {
		err := s.Cluster.NextIssuing(ctx, c)
		if err == nil {
			return []string{"rotated the issuing CA; every node renews its certificate by itself"}, []string{outsiders}
		}
		s.Logger.Warn("could not replace the issuing CA while resetting the time", "error", err)
		return nil, []string{"replace the issuing CA, so that every node gets a new certificate. The root key is " +
			c.RootKeyPlace() + ": " + c.HowToRotateIssuing(), outsiders}
	}
	const replaceRoot = "replace the root CA, which is not valid yet: no node gets a certificate until then. "
	if old := api.AwaitingUpgrade(v.Nodes()); len(old) > 0 {
		return nil, []string{replaceRoot + "First upgrade or remove these nodes, which may refuse another root: " + report.Some(old)}
	}
	if c.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE {
		return nil, []string{replaceRoot + "See `wardenctl swarm ca --help`"}
	}
	next := api.Clone(c)
	if err := s.Cluster.NextCA(ctx, next, &api.RotateCARequest{}, s.Actor); err != nil {
		return nil, []string{replaceRoot + "The attempt failed: " + err.Error()}
	}
	proto.Reset(c)
	proto.Merge(c, next)
	return []string{"began to replace the root CA, which was not valid yet; every node renews its certificate by itself"},
		[]string{"give programs outside the cluster the new root CA (`wardenctl swarm ca`)"}
}

// earlyCA finds a CA that was made while the clock was ahead, and that a reset of the time could
// not replace.
func earlyCA(v *store.View, now time.Time) (found finding.List) {
	c := v.Cluster()
	isEarly := func(begin time.Time) bool { return now.Before(begin) && time.Unix(0, v.Time()).Before(begin) }
	switch root, issuing := notBefore(c.GetRootCert()), notBefore(c.GetIssuingCert()); {
	case isEarly(root):
		found.Add(finding.CAEarly, "root", warden.FormatTime(root), howToReplaceRoot)
	case isEarly(issuing):
		found.Add(finding.CAEarly, "issuing", warden.FormatTime(issuing), c.HowToRotateIssuing())
	}
	return found
}

// notBefore returns when a certificate becomes valid, or the zero time if it does not parse.
func notBefore(der []byte) time.Time {
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return time.Time{}
	}
	return c.NotBefore
}
