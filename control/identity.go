package control

import (
	"context"

	"warden/api"
)

func (s *call) identityStatus(context.Context, *api.IdentityStatusRequest) (*api.IdentityStatusReply, error) {
	return nil, upgradeFirst("", "this manager has no workload CA")
}

func (s *call) rotateIdentity(context.Context, *api.RotateIdentityRequest) (*api.ChangeReply, error) {
	return nil, upgradeFirst("", "this manager has no workload CA")
}

func (s *call) issueIdentity(context.Context, *api.IssueIdentityRequest) (*api.IssueIdentityReply, error) {
	return nil, upgradeFirst("", "this manager has no workload CA")
}
