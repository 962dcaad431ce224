package typed

import (
	"errors"
	"math/big"
	"strings"
	"time"

	"warden/internal/lazy"
)

const day = 24 * time.Hour

var (
	timeUnits = map[string]time.Duration{
		"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, "ms": time.Millisecond,
		"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
		"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
		"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
		"d": day, "day": day, "days": day, "w": 7 * day, "week": 7 * day, "weeks": 7 * day,
		"y": 365 * day, "year": 365 * day, "years": 365 * day,
	}
	durationPart = lazy.Regexp(`^([\d.]+) ?(\pL+) ?`)

	// ErrDuration is the error for a text that is no duration.
	ErrDuration = errors.New(`want a duration such as "90m", "12h" or "90d"`)
)

// Duration parses numbers with units, such as "90s", "1d12h" or "2 weeks". As in Prometheus, a day
// has 24 hours and a year has 365 days. Only Go's spellings may be negative.
func Duration(text string) (time.Duration, error) {
	text = Tidy(text)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	sum, previous := new(big.Rat), time.Duration(0)
	for text != "" || previous == 0 {
		m := durationPart().FindStringSubmatch(text)
		if m == nil {
			return 0, ErrDuration
		}
		word := strings.ToLower(m[2])
		if m[2] == "M" && previous != time.Hour || strings.HasPrefix(word, "mo") {
			return 0, errors.New(`want a duration without months: write minutes as "5m", and a month as "30d"`)
		}
		unit := timeUnits[word]
		part := scaled(m[1], int64(unit))
		if unit == 0 || part == nil {
			return 0, ErrDuration
		}
		sum.Add(sum, part)
		text, previous = text[len(m[0]):], unit
	}
	if n := truncated(sum); n.IsInt64() {
		return time.Duration(n.Int64()), nil
	}
	return 0, errors.New("want a duration of at most 292 years")
}

// Period parses a Duration that is not negative.
func Period(text string) (time.Duration, error) {
	d, err := Duration(text)
	if d < 0 {
		return 0, ErrDuration
	}
	return d, err
}

// DurationDoubt doubts a duration such as "5.000ms". Seconds often have three decimals.
func DurationDoubt(text string) *Doubt {
	if m := grouped().FindStringSubmatch(lower(text)); m == nil || m[2] == "s" {
		return nil
	}
	return CountDoubt(text)
}

var errTime = errors.New(`want a time such as "2026-01-31T13:23:37Z", or a duration such as "42m"`)

// Date parses a date with an optional time of day and an optional offset. Without an offset, the
// date is in the given zone.
func Date(text string, zone *time.Location) (time.Time, error) {
	// Other abbreviations of zones are ambiguous, and count only after an offset.
	text = strings.ToUpper(Tidy(text))
	for _, clock := range []string{"T15:04:05", "T15:04", "T15", " 15:04:05", " 15:04", ""} {
		for _, offset := range []string{"", "Z07:00", "Z0700", " Z07:00", " Z0700", " -0700 MST"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+offset, text, zone); err == nil {
				return t, nil
			}
		}
		if t, err := time.Parse(time.DateOnly+clock+" UTC", text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, errTime
}

// Time parses a Period before now, a Date in the zone of now, or Unix seconds, as Docker's --since
// does. It returns Unix nanoseconds.
func Time(text string, now time.Time) (int64, error) {
	if d, err := Period(text); err == nil {
		return now.Add(-d).UnixNano(), nil
	}
	if t, err := Date(text, now.Location()); err == nil && t.Unix() >= 0 && t.Year() < 2262 {
		return t.UnixNano(), nil
	}
	if r := scaled(lower(text), 1e9); r != nil && r.Sign() > 0 && truncated(r).IsInt64() {
		return truncated(r).Int64(), nil
	}
	return 0, errTime
}

// TimeDoubt doubts a number such as 30 or 20260131, which is a time in the early 1970s. Scripts
// write 1 for the earliest time.
func TimeDoubt(text string) *Doubt {
	if n, _ := Count[int64](text); n > 1 && n < 1e8 {
		return &Doubt{"is read as " + time.Unix(n, 0).UTC().Format(time.RFC3339), "a number alone counts the seconds since 1970",
			"write a duration such as 30m, or a date such as 2026-01-31"}
	}
	return nil
}
