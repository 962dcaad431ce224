package main

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/secrets"
)

// IdentityStatus also plays the leader. A rotation without an overlap takes one step after each
// answer, and every step is followed by an election.
func (f *fake) IdentityStatus(context.Context, *api.IdentityStatusRequest) (*api.IdentityStatusReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.electing {
		f.electing = false
		return nil, api.Error(warden.Errorf(warden.CodeNoLeader, "", "the managers have no leader"))
	}
	c := f.cluster()
	reply := api.Clone(&api.IdentityStatusReply{TrustDomain: identity.TrustDomain(c), TtlNs: int64(identity.TTL(c, nil)), Ca: c.WorkloadCa})
	if r := c.WorkloadCa.GetRotation(); r != nil && r.OverlapNs == 0 {
		identity.Step(c.WorkloadCa, time.Now())
		f.electing = true
	}
	return reply, nil
}

func (f *fake) RotateIdentity(_ context.Context, r *api.RotateIdentityRequest) (*api.ChangeReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.cluster()
	if c.WorkloadCa == nil {
		ks, err := secrets.NewKeyset()
		if err != nil {
			return nil, err
		}
		if c.Keyset, err = ks.Bytes(); err != nil {
			return nil, err
		}
	}
	return &api.ChangeReply{}, api.Error(identity.Rotate(c, &api.IdentityRotation{OverlapNs: r.GetOverlapNs()}, 1, time.Now()))
}

func (f *fake) IssueIdentity(_ context.Context, r *api.IssueIdentityRequest) (*api.IssueIdentityReply, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	der, err := identity.IssueExternal(f.cluster(), r, 1, time.Now())
	return &api.IssueIdentityReply{Cert: der}, api.Error(err)
}
