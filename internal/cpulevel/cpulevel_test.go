package cpulevel

import (
	"strings"
	"testing"
)

// A CPU supports an x86-64 level only if it has the flags of that level and of all lower ones.
func TestSupported(t *testing.T) {
	const (
		nehalem = "fpu sse2 pni ssse3 cx16 sse4_1 sse4_2 popcnt lahf_lm"
		haswell = nehalem + " fma movbe xsave avx f16c bmi1 avx2 bmi2"
		avx512  = " avx512f avx512dq avx512cd avx512bw avx512vl"
	)
	for flags, want := range map[string]string{
		"":                          "v1",
		"fpu sse2 pni cx16 lahf_lm": "v1",
		nehalem:                     "v2 v1",
		nehalem + " xsave avx f16c": "v2 v1",
		nehalem + avx512:            "v2 v1",
		haswell:                     "v3 v2 v1",
		haswell + avx512:            "v4 v3 v2 v1",
	} {
		info := "processor\t: 0\nvmx flags\t: ept\nflags\t\t: " + flags + "\nbugs\t\t: mds\n"
		if got := strings.Join(supported(info), " "); got != want {
			t.Errorf("supported(%q) = %s, want %s", flags, got, want)
		}
	}
}
