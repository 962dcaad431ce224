package liveness

import (
	"fmt"
	"time"

	"warden"
)

// Reading is one look at this manager's clocks.
type Reading struct {
	Wall int64         // ns since 1970
	Mono time.Duration // since some moment; nobody sets it
}

// heard is what another manager's clock said.
type heard struct {
	wall int64
	at   Reading
}

// skew returns how far a manager's clock is ahead of this one's, if it was heard within LeaseHold and this one was not set since.
func (h heard) skew(now Reading) (d time.Duration, known bool) {
	since := now.Mono - h.at.Mono
	set := time.Duration(now.Wall-h.at.Wall) - since
	return time.Duration(h.wall-now.Wall) + since, since < warden.LeaseHold && set.Abs() <= warden.SkewMax
}

// agreement says whether a majority of the voters, this manager among them, has the same time within SkewMax. Where it does not,
// successor is one of those, heard of within LeasePush, that agree among one another and are a majority without this manager. One
// voter agrees with itself. Errors: CodeClock; CodeUnavailable while too few have told their time. Pure.
func agreement(self string, voters []string, all map[string]heard, now Reading) (successor string, err error) {
	const op = "comparing the clocks of the managers"
	skews := map[string]time.Duration{self: 0}
	agree, differ := 0, 0
	var other string // the first that differs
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
