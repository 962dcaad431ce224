package remote

import (
	"testing"
	"time"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	// A busy machine can take seconds for a verdict.
	verdictWait, spareWait = time.Minute, time.Minute
	leaktest.Main(m)
}
