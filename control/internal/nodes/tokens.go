package nodes

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/internal/access/tempaccess"
	"warden/policy"
	"warden/store"
	"warden/tokens"
)

// CreateToken mints a join token. Its text is in the reply and nowhere else: the state keeps the
// hash of its secret.
func CreateToken(ctx context.Context, s *core.Call, r *api.CreateTokenRequest) (*api.CreateTokenReply, error) {
	op := "minting a token for a " + r.Role.Word()
	if r.Role != api.Role_ROLE_WORKER && r.Role != api.Role_ROLE_MANAGER {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the role is neither worker nor manager")
	}
	ttl := cmp.Or(time.Duration(r.TtlNs), warden.TokenTTLDefault)
	if err := CheckTokenTTL(op, ttl); err != nil {
		return nil, err
	}
	if len(r.Hostname) > warden.HostnameMax || strings.ContainsFunc(r.Hostname, func(c rune) bool { return c <= ' ' || c == 0x7f }) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "a host name has at most %d characters, and no spaces", warden.HostnameMax)
	}
	if r.Cidr != "" {
		if _, err := tokens.ParseCIDR(r.Cidr); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	id := NewTokenID(s)
	reply := &api.CreateTokenReply{Id: id}
	var token tokens.Token
	_, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := core.Change{Kind: api.Kind_KIND_TOKEN, ID: id, Action: s.Rule.Action, Name: r.Role.Word()}
		zone, err := tokenZone(s, v, r)
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		if zone != "" && v.Zone(zone) == nil {
			return c, lookup.NoZone(op, zone)
		}
		if token, err = tokens.Mint(sha256.Sum256(v.Cluster().GetRootCert())); err != nil {
			return c, err
		}
		token.ID = id
		key, now := token.Key(), time.Now()
		t := &api.Token{
			Id: id, Role: r.Role, Zone: zone, Hostname: r.Hostname, Cidr: r.Cidr, ExpiresNs: now.Add(ttl).UnixNano(), UsesMax: r.UsesMax,
			Key: key[:], RootHash: token.RootHash[:],
		}
		if end := tempaccess.Of(s.Caller(v), s.Actor.KeyId); end != nil && r.TtlNs == 0 {
			t.ExpiresNs = min(t.ExpiresNs, end.Ns) // The apply refuses a token that expires later.
		}
		reply.ExpiresNs, reply.Revoked = t.ExpiresNs, 0
		// An earlier call created the token, but its reply was lost. Give the token a new secret.
		if lost := v.Token(id); lost != nil {
			if lost.Uses > 0 || lost.RevokedNs != 0 || lost.Role != r.Role {
				return c, core.UsedBefore(op)
			}
			c.Ops = []*api.Operation{store.Delete(lost)}
		} else if s.Request.Effect(v) != nil {
			return c, core.UsedBefore(op)
		} else {
			if r.Rotate {
				c.Ops = store.RevokeTokens(v, now.UnixNano(), func(o *api.Token) bool { return o.Role == r.Role && s.Owns(v, o) == nil })
				reply.Revoked = uint32(len(c.Ops))
			}
			if left := len(v.OutstandingTokens(now.UnixNano())) - len(c.Ops); left >= warden.TokensMax {
				return c, warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "a cluster has at most %d outstanding tokens", warden.TokensMax),
					"revoke those that are not needed: `wardenctl swarm token ls`")
			}
		}
		c.Ops = append(c.Ops, store.Put(t, 0))
		c.Check = func(v *store.View) bool { return bytes.Equal(v.Token(id).GetKey(), key[:]) }
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.Addresses = ManagerAddresses(s)
	return reply, token.Text().Use(func(b []byte) error { reply.Token = string(b); return nil })
}

// tokenZone returns the zone of the token that the request asks for, or "" for the default zone.
func tokenZone(s *core.Call, v *store.View, r *api.CreateTokenRequest) (string, error) {
	if r.Role != api.Role_ROLE_WORKER { // No zone would help a limited operator.
		return r.Zone, s.Authorise(v, store.Put(&api.Token{Role: r.Role}, 0))
	}
	return s.ZoneFor(policy.Maintain, r.Zone)
}

// CheckTokenTTL checks the lifetime of a join token or an invitation.
func CheckTokenTTL(op string, ttl time.Duration) error {
	if ttl < warden.TokenTTLMin || ttl > warden.TokenTTLMax {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a lifetime of %s is out of range", ttl),
			fmt.Sprintf("give one from %s to %s", warden.TokenTTLMin, warden.TokenTTLMax))
	}
	return nil
}

// NewTokenID returns the ID of the token that the call creates.
func NewTokenID(s *core.Call) string {
	id := s.Request.NewID(s.ClusterID, api.Kind_KIND_TOKEN)
	return id[len(id)-tokens.IDLength:]
}

// ManagerAddresses returns the addresses at which a token can be used.
func ManagerAddresses(s *core.Call) (addresses []string) {
	for _, m := range s.Cluster.Managers().Managers {
		addresses = append(addresses, m.Address)
	}
	return addresses
}

// RevokeToken revokes one token. If the token is already revoked, the reply says when that
// happened.
func RevokeToken(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		id, err := v.Resolve(api.Kind_KIND_TOKEN, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.Token(id)
		c.ID, c.Name = id, now.Role.Word()
		if err := s.Owns(v, now); err != nil {
			return c, err
		}
		if now.RevokedNs != 0 {
			c.Warnings = []string{"it was revoked at " + warden.FormatTime(time.Unix(0, now.RevokedNs))}
			c.Already = now.Meta
			return c, nil
		}
		t := api.Clone(now)
		t.RevokedNs = time.Now().UnixNano()
		c.Ops = []*api.Operation{store.Put(t, now.Meta.Version)}
		return c, nil
	})
}
