package upgrade

import (
	"os"
	"slices"
	"testing"

	"warden/test/testcluster"
)

// The commits of the releases. Every later version accepts their commands, calls and stored data.
const (
	firstRelease  = "d63bde1"  // apply version 1
	secondRelease = "be0a581"  // apply version 4, with the log's journal
	thirdRelease  = "28744471" // apply version 12
	fourthRelease = "caa155bd" // apply version 13
	fifthRelease  = "fbd58ea8" // apply version 14
)

// lastReleases are those from which every landing upgrades a cluster. Each further release would
// cost a build of its programs.
var lastReleases = []string{fourthRelease, fifthRelease}

// released returns the folder with the programs of a release. For an earlier release than the last
// two, it skips the test unless `make upgrades` runs it.
func released(t testing.TB, commit string) string {
	t.Helper()
	wantsAll := os.Getenv("WARDEN_UPGRADE_ALL") != ""
	if !wantsAll && !slices.Contains(lastReleases, commit) {
		t.Skip("upgrades an early release: `make upgrades` runs it")
	}
	return testcluster.Released(t, commit)
}
