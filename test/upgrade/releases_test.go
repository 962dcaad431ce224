package upgrade

import (
	"os"
	"testing"

	"warden/test/testcluster"
)

// The commits of the releases.
const (
	firstRelease  = "d63bde1"  // apply version 1
	secondRelease = "be0a581"  // apply version 4, with the log's journal
	thirdRelease  = "28744471" // apply version 12
	fourthRelease = "caa155bd" // apply version 13
	fifthRelease  = "fbd58ea8" // apply version 14
	lastRelease   = "0cce9e82" // apply version 15
)

// wantsAll is true in `make upgrades`. Each earlier release costs a build of its programs.
var wantsAll = os.Getenv("WARDEN_UPGRADE_ALL") != ""

// released returns the folder with the programs of a release. For an earlier release than the last,
// it skips the test unless `make upgrades` runs it.
func released(t testing.TB, commit string) string {
	t.Helper()
	if !wantsAll && commit != lastRelease {
		t.Skip("upgrades an early release: `make upgrades` runs it")
	}
	return testcluster.Released(t, commit)
}

// fromLastAnd runs a story for the last release, and in `make upgrades` for the earlier ones too.
func fromLastAnd(t *testing.T, earlier []string, story func(t *testing.T, release string)) {
	all := []string{lastRelease}
	if wantsAll {
		all = append(all, earlier...)
	}
	for _, release := range all {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			story(t, release)
		})
	}
}
