package control

import (
	"warden/control/internal/core"
	"warden/internal/fairshare"
)

// LimitAuditCalls gives each operator the pace for only n short calls that read the audit log.
func LimitAuditCalls(s *Server, n int) {
	s.core.Shares.AuditBytes.Burst, s.core.Shares.AuditBytes.PerSecond = n*core.ScanStep, 1
}

// UseUpShare takes all that an operator gets of the named share.
func UseUpShare(s *Server, name, operatorID string) (done func(), ok bool) {
	share := map[string]*fairshare.Share{"execs": &s.core.Shares.Execs,
		"backups": &s.core.Shares.Backups, "logs": &s.core.Shares.Logs, "plans": &s.core.Shares.Plans,
		"pushes": &s.core.Shares.Pushes, "resolves": &s.core.Shares.Resolves, "auditChecks": &s.core.Shares.AuditChecks}[name]
	return share.Try("operator:"+operatorID, share.Each)
}
