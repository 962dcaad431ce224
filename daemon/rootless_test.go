package daemon

import (
	"os"
	"slices"
	"testing"
)

// A container that is given a user but no group runs in the group root.
func TestGroupRootCounts(t *testing.T) {
	own, err := os.Getgroups()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := rootGroups(), slices.Contains(append(own, os.Getegid()), 0); slices.Contains(got, "root") != want {
		t.Errorf("rootGroups() = %q, want root among them: %t", got, want)
	}
}
