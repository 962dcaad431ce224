package plane

import (
	"testing"

	"warden/test/leaktest"
	"warden/test/wire"
)

func TestMain(m *testing.M) {
	wire.Enter(holdName, reopen, Main)
	leaktest.Main(m)
}
