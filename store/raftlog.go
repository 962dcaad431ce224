package store

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/go-hclog"
)

// raftLogger forwards raft's log messages to slog. Messages below raft's warning level become debug
// messages. Errors become warnings, because raft recovers from them on its own. The warning about
// the first election after a start becomes a debug message, because every cluster of one manager
// starts with that election.
type raftLogger struct {
	hclog.Logger // a null logger, which implements the remaining methods
	to           *slog.Logger
}

func newRaftLogger(to *slog.Logger) hclog.Logger { return &raftLogger{hclog.NewNullLogger(), to} }

// Log implements hclog.Logger.
func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	if level >= hclog.Warn && !isFirstElection(msg, args) {
		to = slog.LevelWarn
	}
	if !l.to.Enabled(context.Background(), to) {
		return
	}
	attrs := append(make([]any, 0, len(args)+2), "event", msg)
	for _, a := range args {
		if f, ok := a.(hclog.Format); ok && len(f) > 0 {
			a = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		attrs = append(attrs, a)
	}
	l.to.Log(context.Background(), to, "heard from raft", attrs...)
}

// isFirstElection reports whether the message announces an election by a manager that has heard
// from no leader since it started.
func isFirstElection(msg string, args []any) bool {
	i := slices.Index(args, any("last-leader-id"))
	return msg == "heartbeat timeout reached, starting election" && i >= 0 && i+1 < len(args) && fmt.Sprint(args[i+1]) == ""
}

// Trace implements hclog.Logger.
func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }

// Debug implements hclog.Logger.
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }

// Info implements hclog.Logger.
func (l *raftLogger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn implements hclog.Logger.
func (l *raftLogger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error implements hclog.Logger.
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

// With implements hclog.Logger.
func (l *raftLogger) With(args ...any) hclog.Logger { return &raftLogger{l.Logger, l.to.With(args...)} }

// Named implements hclog.Logger.
func (l *raftLogger) Named(string) hclog.Logger { return l }
