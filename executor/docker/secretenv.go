package docker

import (
	"warden"
	"warden/executor"
	"warden/executor/internal/gate"
	"warden/executor/internal/runner"
)

// giveVariables tells the gate which secrets become environment variables. The engine learns
// nothing of them.
func (g *gateConn) giveVariables(spec executor.Spec) error {
	return warden.Recode(warden.CodeInternal, "naming the task's secret variables", gate.SendVariables(g, runner.SecretVariables(spec.Secrets)))
}
