package dockerapi

import (
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"warden"
	"warden/internal/typed"
)

// parseTime reads the value of a parameter or filter as nanoseconds since 1970. Clients send
// SECONDS[.FRACTION], or what the user has typed: a duration before now, or a date. A date without
// a zone is in the zone of now, as in Docker. parseTime returns 0 only for an empty text, and the
// nearest possible time for one that is out of range.
func parseTime(name, text string, now time.Time) (int64, error) {
	if text == "" {
		return 0, nil
	}
	whole, fraction, _ := strings.Cut(text, ".")
	if seconds, err := strconv.ParseInt(whole, 10, 64); err == nil && strings.Trim(fraction, "0123456789") == "" {
		nanoseconds, _ := strconv.ParseInt((fraction + "000000000")[:9], 10, 64)
		return clampTime(seconds, nanoseconds), nil
	}
	if age, err := typed.Duration(text); err == nil {
		t := now.Add(-age)
		return clampTime(t.Unix(), int64(t.Nanosecond())), nil
	}
	if t, err := typed.Date(text, now.Location()); err == nil {
		return clampTime(t.Unix(), int64(t.Nanosecond())), nil
	}
	return 0, dockerError(http.StatusBadRequest, "invalid value for '%s': %q is neither a time nor a duration", name, warden.Clip(text))
}

func clampTime(seconds, nanoseconds int64) int64 {
	switch {
	case seconds < 0:
		return 1
	case seconds >= math.MaxInt64/int64(time.Second):
		return math.MaxInt64
	}
	return max(1, seconds*int64(time.Second)+nanoseconds)
}
