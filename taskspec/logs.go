package taskspec

import (
	"cmp"

	"warden"
)

// Bounds and defaults of LogLimits. The sizes are in powers of 1000, as Docker reads max-size.
const (
	logFileMin      = 10_000
	logFileMax      = 10_000_000_000
	logFilesMax     = 100
	logFilesDefault = 2
)

// OrDefaults returns the limits with the default in place of each 0.
func (l LogLimits) OrDefaults() LogLimits {
	return LogLimits{FileBytes: cmp.Or(l.FileBytes, warden.TaskLogMax/logFilesDefault), Files: cmp.Or(l.Files, logFilesDefault)}
}

// checkLogs is the part of Check about s.Logs. The rules of older apply versions ignore the field.
func checkLogs(s Spec) error {
	switch l := s.Logs.OrDefaults(); {
	case s.Placement != nil && s.Placement.ApplyVersion < warden.ProgramsVersion:
	case l.FileBytes < logFileMin || l.FileBytes > logFileMax:
		return invalid("max-size of the log is %d bytes; it must be from 10k to 10g", l.FileBytes)
	case l.Files > logFilesMax:
		return invalid("max-file of the log is %d; it must be from 1 to %d", l.Files, logFilesMax)
	}
	return nil
}
