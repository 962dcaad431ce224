// Package cpulevel finds the level of x86-64 that this machine's processor supports. Images name
// the level that they need as the variant of their platform, as in "linux/amd64/v3".
package cpulevel

import (
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// levels lists what each level of the x86-64 psABI adds to the level before it, by the names that
// /proc/cpuinfo uses. LZCNT ("abm") is left out: some virtual machines do not list it although it
// works, and each processor with the other features of v3 has it.
var levels = []struct{ variant, flags string }{
	{"v1", ""},
	{"v2", "cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3"},
	{"v3", "avx avx2 bmi1 bmi2 f16c fma movbe xsave"},
	{"v4", "avx512f avx512bw avx512cd avx512dq avx512vl"},
}

// Variants returns the levels that this machine supports, highest first, such as "v3", "v2" and
// "v1". It returns nil on other architectures. The caller must not change the result.
func Variants() []string { return variants() }

// Highest returns the highest level that this machine supports, or "" on other architectures.
func Highest() string {
	if all := Variants(); len(all) > 0 {
		return all[0]
	}
	return ""
}

var variants = sync.OnceValue(func() []string {
	if runtime.GOARCH != "amd64" {
		return nil
	}
	info, _ := os.ReadFile("/proc/cpuinfo") // Without the file, only the first level is certain.
	return supported(string(info))
})

// supported returns the levels of the first processor in the text of /proc/cpuinfo, highest first.
func supported(cpuinfo string) (all []string) {
	var has []string
	for line := range strings.Lines(cpuinfo) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "flags" {
			has = strings.Fields(value)
			break
		}
	}
	for _, l := range levels {
		if slices.ContainsFunc(strings.Fields(l.flags), func(f string) bool { return !slices.Contains(has, f) }) {
			break
		}
		all = slices.Insert(all, 0, l.variant)
	}
	return all
}
