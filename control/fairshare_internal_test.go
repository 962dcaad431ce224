package control

import (
	"warden/control/internal/core"
	"warden/internal/fairshare"
)

// LimitAuditCalls gives each operator the pace for only n short calls that read the audit log.
func LimitAuditCalls(s *Server, n int) {
	s.core.Limits.AuditBytes.Burst, s.core.Limits.AuditBytes.PerSecond = n*core.ScanStep, 1
}

// UseUpShare takes all that an operator gets of the named share.
func UseUpShare(s *Server, name, operatorID string) (done func(), ok bool) {
	share := map[string]*fairshare.Limit{"execs": &s.core.Limits.Execs,
		"backups": &s.core.Limits.Backups, "logs": &s.core.Limits.Logs, "plans": &s.core.Limits.Plans,
		"pushes": &s.core.Limits.Pushes, "resolves": &s.core.Limits.Resolves, "auditChecks": &s.core.Limits.AuditChecks}[name]
	return share.Try("operator:"+operatorID, share.Each)
}
