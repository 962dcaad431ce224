package clusterplan

import (
	"testing"

	"warden/cmd/wardenctl/internal/clitest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) {
	clitest.Isolate()
	leaktest.Main(m)
}
