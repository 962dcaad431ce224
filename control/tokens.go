package control

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/policy"
	"warden/store"
	"warden/tokens"
)

// createToken mints a join token. Its text is in the reply and nowhere else: the state keeps the
// hash of its secret.
func (s *call) createToken(ctx context.Context, r *api.CreateTokenRequest) (*api.CreateTokenReply, error) {
	op := "minting a token for a " + r.Role.Word()
	if r.Role != api.Role_ROLE_WORKER && r.Role != api.Role_ROLE_MANAGER {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the role is neither worker nor manager")
	}
	ttl := time.Duration(r.TtlNs)
	if ttl == 0 {
		ttl = warden.TokenTTLDefault
	}
	if err := checkTokenTTL(op, ttl); err != nil {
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
	id := s.newTokenID()
	reply := &api.CreateTokenReply{Id: id}
	var token tokens.Token
	_, err := s.commit(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_TOKEN, id: id, action: "create token", name: r.Role.Word()}
		zone, err := s.tokenZone(v, r)
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		if zone != "" && v.Zone(zone) == nil {
			return c, noZone(op, zone)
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
		reply.ExpiresNs, reply.Revoked = t.ExpiresNs, 0
		// An earlier call created the token, but its reply was lost. Give the token a new secret.
		if lost := v.Token(id); lost != nil {
			if lost.Uses > 0 || lost.RevokedNs != 0 || lost.Role != r.Role {
				return c, usedBefore(op)
			}
			c.ops = []*api.Operation{store.Delete(lost)}
		} else if s.request.effect(v) != nil {
			return c, usedBefore(op)
		} else {
			if r.Rotate {
				c.ops = store.RevokeTokens(v, now.UnixNano(), func(o *api.Token) bool { return o.Role == r.Role && s.owns(v, o) == nil })
				reply.Revoked = uint32(len(c.ops))
			}
			if left := len(v.OutstandingTokens(now.UnixNano())) - len(c.ops); left >= warden.TokensMax {
				return c, warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "a cluster has at most %d outstanding tokens", warden.TokensMax),
					"revoke those that are not needed: `wardenctl swarm token ls`")
			}
		}
		c.ops = append(c.ops, store.Put(t, 0))
		c.check = func(v *store.View) bool { return bytes.Equal(v.Token(id).GetKey(), key[:]) }
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.Addresses = s.managerAddresses()
	return reply, token.Text().Use(func(b []byte) error { reply.Token = string(b); return nil })
}

// tokenZone returns the zone of the token that the request asks for, or "" for the default zone.
func (s *call) tokenZone(v *store.View, r *api.CreateTokenRequest) (string, error) {
	if r.Role != api.Role_ROLE_WORKER { // No zone would help a limited operator.
		return r.Zone, s.authorise(v, store.Put(&api.Token{Role: r.Role}, 0))
	}
	return s.zoneFor(policy.Maintain, r.Zone)
}

// checkTokenTTL checks the lifetime of a join token or an invitation.
func checkTokenTTL(op string, ttl time.Duration) error {
	if ttl < warden.TokenTTLMin || ttl > warden.TokenTTLMax {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a lifetime of %s is out of range", ttl),
			fmt.Sprintf("give one from %s to %s", warden.TokenTTLMin, warden.TokenTTLMax))
	}
	return nil
}

// newTokenID returns the ID of the token that the call creates.
func (s *call) newTokenID() string {
	id := s.request.newID(s.cfg.ClusterID, api.Kind_KIND_TOKEN)
	return id[len(id)-tokens.IDLength:]
}

// managerAddresses returns the addresses at which a token can be used.
func (s *call) managerAddresses() (addresses []string) {
	for _, m := range s.cfg.Cluster.Managers().Managers {
		addresses = append(addresses, m.Address)
	}
	return addresses
}

// revokeToken revokes one token. If the token is already revoked, the reply says when that
// happened.
func (s *call) revokeToken(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	var warnings []string
	reply, err := s.alter(ctx, func(v *store.View) (change, error) {
		warnings = nil
		c := change{kind: api.Kind_KIND_TOKEN, action: "revoke token", name: r.Reference}
		id, err := v.Resolve(api.Kind_KIND_TOKEN, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.Token(id)
		c.id, c.name = id, now.Role.Word()
		if err := s.owns(v, now); err != nil {
			return c, err
		}
		if now.RevokedNs != 0 {
			warnings = []string{"it was revoked at " + warden.FormatTime(time.Unix(0, now.RevokedNs))}
			c.already = now.Meta
			return c, nil
		}
		t := api.Clone(now)
		t.RevokedNs = time.Now().UnixNano()
		c.ops = []*api.Operation{store.Put(t, now.Meta.Version)}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	reply.Warnings = warnings
	return reply, nil
}
