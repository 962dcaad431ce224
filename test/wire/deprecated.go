package wire

import (
	"testing"

	"warden/test/testcluster"
)

// Until waits until f is true.
//
// Deprecated: use testcluster.Until.
func Until(t testing.TB, what string, f func() bool) {
	t.Helper()
	testcluster.Until(t, what, f)
}
