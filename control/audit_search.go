package control

import (
	"context"

	"warden"
	"warden/api"
)

func (s *call) searchAudit(context.Context, *api.SearchAuditRequest, func(*api.SearchAuditReply) error) error {
	return warden.Errorf(warden.CodeUnsupported, "searching the audit log", "this manager keeps no audit log")
}
