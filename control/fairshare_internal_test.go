package control

// TakePlanTurn takes an operator's turn at the stack check, as a long check would.
func TakePlanTurn(s *Server, operatorID string) (done func(), ok bool) {
	return s.shares.plans.Try("operator:"+operatorID, 1)
}

// LimitAuditCalls gives each operator the pace for only n short calls that read the audit log.
func LimitAuditCalls(s *Server, n int) {
	s.shares.auditBytes.Burst, s.shares.auditBytes.PerSecond = n*scanStep, 1
}
