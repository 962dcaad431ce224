package control

import (
	"context"

	"warden"
	"warden/api"
)

func (s *call) exportAudit(context.Context, *api.ExportAuditRequest, func(*api.AuditLines) error) error {
	return warden.Errorf(warden.CodeUnsupported, "exporting the audit log", "this manager keeps no audit log")
}

func (s *call) checkAudit(context.Context, *api.CheckAuditRequest) (*api.CheckAuditReply, error) {
	return nil, warden.Errorf(warden.CodeUnsupported, "checking the audit log", "this manager keeps no audit log")
}
