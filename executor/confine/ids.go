package confine

import (
	"crypto/rand"
	"math/big"
	"os"
	"slices"
	"strconv"
	"strings"
)

// Tasks get their uids and gids from the range that systemd reserves for containers
// (systemd.io/UIDS-GIDS). The range is divided into slots of IDsPerTask ids, one for each task.
const (
	IDsPerTask = 1 << 16
	IDFirst    = 8 * IDsPerTask // 524288
	IDSlots    = 28663          // the last id is 1879048191
)

// Range is a range of uids or gids that belongs to a user of the host.
type Range struct{ First, Count int64 }

func (r Range) overlaps(first, count int64) bool {
	return first < r.First+r.Count && r.First < first+count
}

// DrawIDs picks a free slot at random and returns its first id. A slot is free if used returns
// false for it and it overlaps none of the foreign ranges.
func DrawIDs(foreign []Range, used func(base uint32) bool) (base uint32) {
	for {
		n, err := rand.Int(rand.Reader, big.NewInt(IDSlots))
		if err != nil {
			panic(err) // crypto/rand never fails
		}
		first := IDFirst + n.Int64()*IDsPerTask
		if !used(uint32(first)) && !slices.ContainsFunc(foreign, func(r Range) bool { return r.overlaps(first, IDsPerTask) }) {
			return uint32(first)
		}
	}
}

// SubordinateIDs returns the ranges that /etc/subuid and /etc/subgid list. It skips a range that is
// so large that it could leave no ids for tasks. Each line has the form "<user>:<first>:<count>"
// (subuid(5)).
func SubordinateIDs() (ranges []Range) {
	for _, path := range []string{"/etc/subuid", "/etc/subgid"} {
		b, _ := os.ReadFile(path)
		for line := range strings.Lines(string(b)) {
			f := strings.Split(strings.TrimSpace(line), ":")
			if len(f) != 3 {
				continue
			}
			first, errFirst := strconv.ParseInt(f[1], 10, 64)
			count, errCount := strconv.ParseInt(f[2], 10, 64)
			if errFirst == nil && errCount == nil && count < IDSlots/4*IDsPerTask {
				ranges = append(ranges, Range{first, count})
			}
		}
	}
	return ranges
}
