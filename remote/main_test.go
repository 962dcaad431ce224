package remote

import (
	"testing"
	"time"

	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	verdictWait, spareWait = time.Minute, time.Minute // A busy machine can take seconds for a verdict.
	leaktest.Main(m)
}
