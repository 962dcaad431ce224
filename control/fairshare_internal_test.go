package control

import "warden/internal/fairshare"

// LimitAuditCalls gives each operator the pace for only n short calls that read the audit log.
func LimitAuditCalls(s *Server, n int) {
	s.shares.auditBytes.Burst, s.shares.auditBytes.PerSecond = n*scanStep, 1
}

// UseUpShare takes all that an operator gets of the named share.
func UseUpShare(s *Server, name, operatorID string) (done func(), ok bool) {
	share := map[string]*fairshare.Share{"execs": &s.shares.execs, "backups": &s.shares.backups, "logs": &s.shares.logs, "plans": &s.shares.plans,
		"pushes": &s.shares.pushes, "resolves": &s.shares.resolves, "auditChecks": &s.shares.auditChecks}[name]
	return share.Try("operator:"+operatorID, share.Each)
}
