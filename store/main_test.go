package store_test

import (
	"testing"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	// Tests simulate a kill by calling Close with a cancelled context. Close then does not wait for
	// raft's answers, and raft never answers some requests, so their goroutines remain.
	leaktest.Main(m, "warden/store.(*Store).ask.func1")
}
