package testcluster

import "os"

// TakeLargeShare gives the test program nine times the usual share of the processors; see Emulator.
// It is for a package that runs whole clusters inside the test program. With the usual share, the
// managers of those clusters miss Raft's heartbeats on a busy machine.
//
// The share belongs to a session, so the function acts only if the Makefile has started a session
// for this program. It needs root and a kernel with autogroups.
func TakeLargeShare() {
	if os.Getenv("WARDEN_OWN_SESSION") != "" {
		_ = os.WriteFile("/proc/self/autogroup", []byte("-10"), 0)
	}
}
