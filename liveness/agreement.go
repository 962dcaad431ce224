package liveness

import (
	"fmt"
	"time"

	"warden"
)

// Reading is a simultaneous reading of this manager's wall clock and monotonic clock.
type Reading struct {
	Wall int64         // ns since 1970
	Mono time.Duration // monotonic time since an arbitrary start
}

// heard is another manager's wall time, with this manager's own reading at the same moment.
type heard struct {
	wall int64
	at   Reading
}

// skew returns how far the other manager's clock is ahead of this manager's. known is false if h is
// older than LeaseHold, or if this manager's clock has been set since.
func (h heard) skew(now Reading) (d time.Duration, known bool) {
	since := now.Mono - h.at.Mono
	set := time.Duration(now.Wall-h.at.Wall) - since
	return time.Duration(h.wall-now.Wall) + since, since < warden.LeaseHold && set.Abs() <= warden.SkewMax
}

// agreement returns a nil error if a majority of the voters, including this manager, has the same
// time within SkewMax. A single voter always agrees with itself. Otherwise the error is CodeClock,
// or CodeUnavailable while too few clocks are known. Pure.
//
// If the clocks of a majority agree with each other but not with this manager's, successor is a
// voter of that majority that has answered within LeasePush.
func agreement(self string, voters []string, all map[string]heard, now Reading) (successor string, err error) {
	const op = "comparing the clocks of the managers"
	skews := map[string]time.Duration{self: 0}
	agree, differ := 0, 0
	var other string // the first voter whose clock differs
	for _, id := range voters {
		if h, ok := all[id]; ok && id != self {
			if skew, known := h.skew(now); known {
				skews[id] = skew
			}
		}
		skew, known := skews[id]
		switch {
		case known && skew.Abs() <= warden.SkewMax:
			agree++
		case known:
			if differ++; other == "" {
				other = id
			}
		}
	}
	most := func(n int) bool { return 2*n > len(voters) }
	if len(voters) < 2 || most(agree) {
		return "", nil
	}
	for _, id := range voters {
		skew, known := skews[id]
		if id == self || !known || skew.Abs() <= warden.SkewMax || now.Mono-all[id].at.Mono >= warden.LeasePush {
			continue
		}
		with := 0
		for _, b := range voters {
			if s, known := skews[b]; known && b != self && (s-skew).Abs() <= warden.SkewMax {
				with++
			}
		}
		if most(with) {
			successor = id
			break
		}
	}
	said := ""
	if other != "" {
		stamp := func(ns int64) string { return warden.FormatTime(time.Unix(0, ns)) }
		said = fmt.Sprintf(": this manager's clock says %s, that of manager %s says %s, which is %s it", stamp(now.Wall), other, stamp(now.Wall+int64(skews[other])), warden.FormatSkew(skews[other]))
	}
	if most(len(voters) - differ) {
		return successor, warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the clocks of %d of %d managers are known to agree with this manager's clock, and those of %d to differ%s", agree, len(voters), differ, said),
			"if the leader is new, try again in a few seconds; a majority of the managers must be up, connected to the leader, and have correct clocks")
	}
	return successor, warden.Hint(warden.Errorf(warden.CodeClock, op, "the clocks of %d of %d managers differ from this one's by more than %s%s", differ, len(voters), warden.SkewMax, said),
		"correct the clocks, for example with NTP; as soon as a majority agrees, one of them leads within a few seconds: then try again")
}
