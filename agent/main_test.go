package agent_test

import (
	"os"
	"testing"

	"warden/executor/process"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { process.Main(os.Args); leaktest.Main(m) }
