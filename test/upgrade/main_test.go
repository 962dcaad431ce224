package upgrade

import (
	"testing"

	"warden/test/bed"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { bed.Main(); leaktest.Main(m) }
