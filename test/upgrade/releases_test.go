package upgrade

import "warden/test/testcluster"

// The commits of the releases. Every later version accepts their commands, calls and stored data.
const (
	firstRelease  = "d63bde1"  // apply version 1
	secondRelease = "be0a581"  // apply version 4, with the log's journal
	thirdRelease  = "28744471" // apply version 12
	fourthRelease = "caa155bd" // apply version 13
	fifthRelease  = "fbd58ea8" // apply version 14
)

// released returns the folder with the programs of a release.
var released = testcluster.Released
