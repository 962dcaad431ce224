package taskspec

import (
	"slices"
	"strconv"
	"strings"
)

// idMax is the highest uid or gid that the runtime of a Docker Engine accepts.
const idMax = 1<<31 - 1

// HighestID returns the highest uid or gid that the user and the groups give as a number, or 0 if
// they give none. Only the image knows the numbers behind names.
func (c Container) HighestID() (highest uint64) {
	for _, word := range slices.Concat(strings.Split(c.User, ":"), c.Groups) {
		// ParseUint returns 0 for a name, and the largest value for a number that is too large.
		id, _ := strconv.ParseUint(word, 10, 64)
		highest = max(highest, id)
	}
	return highest
}

// HighestID is like Container.HighestID, but also counts the owners of tmpfs mounts.
func (p Program) HighestID() uint64 {
	highest := p.Container.HighestID()
	for _, m := range p.Mounts {
		highest = max(highest, uint64(m.TmpfsUID), uint64(m.TmpfsGID))
	}
	return highest
}
