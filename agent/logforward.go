package agent

import (
	"slices"
	"time"

	"warden/agent/internal/logforward"
	"warden/api"
)

// LogForwarding holds the paths that the node needs to forward the output of its tasks.
type LogForwarding struct {
	// StateFile records how far each log has been delivered. If the path is empty, the node sends
	// the logs again after a restart.
	StateFile string
	// TLSDir may contain a folder HOST:PORT for each receiver, with ca.pem, cert.pem and key.pem.
	TLSDir  string
	Journal string // journald's socket
}

func newForwarder(cfg Config) *logforward.Forwarder {
	return logforward.New(logforward.Config{NodeID: cfg.NodeID, Hostname: func() string { return cfg.Describe().GetHostname() },
		StateFile: cfg.Logs.StateFile, TLSDir: cfg.Logs.TLSDir, Journal: cfg.Logs.Journal, Logger: cfg.Logger})
}

// resumeForwarding resumes forwarding the logs of the tasks that have started, until stop is
// called.
func (a *Agent) resumeForwarding() (stop func()) {
	logs := map[string]logforward.Log{}
	a.mu.Lock()
	for id, t := range a.tasks {
		if t.exec != nil {
			logs[id] = t.exec
		}
	}
	a.mu.Unlock()
	return a.logs.Start(logs)
}

// clearLogs ends the forwarding of a node that has left its cluster and has no tasks.
func (a *Agent) clearLogs(limit time.Duration) {
	warnings := a.logs.Clear(limit)
	for _, warning := range warnings {
		a.cfg.Logger.Warn("wiped logs before their end was forwarded", "note", warning)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lostLogs = append(a.lostLogs, warnings...)
}

// LostLogs returns a warning for each destination of logs that may lack lines because StopAll or
// Leave has deleted them.
func (a *Agent) LostLogs() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.lostLogs)
}

// logTroubles returns the node's report about the destinations of logs.
func (a *Agent) logTroubles() []*api.LogTrouble {
	troubles := a.logs.Troubles()
	for _, t := range troubles {
		t.Failure = OneLine(t.Failure)
	}
	return troubles
}
