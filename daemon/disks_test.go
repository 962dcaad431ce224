package daemon

import (
	"testing"

	"warden/api"
)

// TestJudgeDisks judges a series of measurements for each disk. "same" means that the report does
// not change.
func TestJudgeDisks(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	type step struct {
		space
		want string
	}
	bytes := func(size, free int64, want string) step { return step{space{size: size, free: free}, want} }
	inodes := func(free int64, want string) step { return step{space{gib, gib, 10_000, free}, want} }
	for name, steps := range map[string][]step{
		"large and well filled": {bytes(4000*gib, 5*gib, ""), bytes(4000*gib, 3*gib, "has less than 4 GiB of 4000 GiB free")},
		"without a size":        {bytes(0, 0, "")},
		"small":                 {bytes(8*mib, 7*mib, ""), bytes(48*mib, 20*mib, ""), bytes(128*mib, 20*mib, "has less than 32 MiB of 128 MiB free")},
		"filled and freed": {
			bytes(20*gib, 2*gib, ""), bytes(20*gib, 2*gib-1, "has less than 2 GiB of 20 GiB free"), bytes(20*gib+1, gib-1, "same"),
			bytes(20*gib, 2*gib+1, "has less than 2.5 GiB of 20 GiB free"), bytes(20*gib, 2*gib-1, "same"),
			bytes(20*gib, 100*mib, "has less than 128 MiB of 20 GiB free"), bytes(20*gib, 9*mib, "is full"), bytes(20*gib, 11*mib, "same"),
			bytes(20*gib, 13*mib, "has less than 16 MiB of 20 GiB free"), bytes(20*gib, 3*gib, ""),
		},
		"inodes": {inodes(500, ""), inodes(499, "has few free inodes"), inodes(600, "same"), inodes(3, "has no free inodes"),
			inodes(17, "same"), inodes(100, "has few free inodes"), inodes(625, "")},
	} {
		var before *api.ShortDisk
		for _, s := range steps {
			now := s.judge("/d", true, before)
			got := ""
			if now != nil && now == before {
				got = "same"
			} else if now != nil {
				got = now.Text()[len(`the disk of "/d" `):]
			}
			if before = now; got != s.want {
				t.Errorf("%s: judge(%+v) = %q, want %q", name, s.space, got, s.want)
			}
		}
	}
	if got := (space{size: gib}).judge("/d", false, nil); got == nil || got.Full() {
		t.Errorf("judge(a disk that not all tasks need, without room) = %v, want short but not full", got)
	}
}
