package testcluster

import (
	"regexp"
	"strings"
	"testing"
)

var failedState = regexp.MustCompile(`\b(Failed|Rejected|Orphaned)\b`)

// HasFailedTask reports whether a table of `wardenctl service ps` has a task that failed.
func HasFailedTask(table string) bool { return failedState.MatchString(table) }

// NoFailedTask fails the test unless a table of `wardenctl service ps` has tasks that run, and no
// task that failed. A service hides a failed task by replacing it, so only this table shows one.
//
// A scheduled job has no running task between two rounds, so use HasFailedTask for it.
func NoFailedTask(t testing.TB, table string) {
	t.Helper()
	if HasFailedTask(table) || !strings.Contains(table, " Running ") {
		t.Errorf("service ps =\n%s\nwant tasks that run, and no failed one", table)
	}
}
