package opt

import (
	"math"
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90d": 90 * 24 * time.Hour, "1h30m": 90 * time.Minute, "500ms": 500 * time.Millisecond,
		"": 0, "5": 0, "0": 0, "0d": 0, "-1h": 0, "-1d": 0, "1.5d": 0, "99999999d": 0, "d": 0, "forever": 0,
	} {
		got, err := ParseDuration(text)
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("parseDuration(%q) = %s, %v, want %s", text, got, err, want)
		}
	}
}

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.FixedZone("here", 3600))
	for text, want := range map[string]string{
		"42m": "2026-03-01T10:18:00Z", "1d": "2026-02-28T11:00:00Z", "0s": "2026-03-01T11:00:00Z", "0": "2026-03-01T11:00:00Z",
		"2026-01-31T13:23:37Z": "2026-01-31T13:23:37Z", "2026-01-31T13:23:37.5+02:00": "2026-01-31T11:23:37.5Z",
		"2026-01-31T13:23:37": "2026-01-31T12:23:37Z",
		"2026-01-31T13:23":    "2026-01-31T12:23:00Z", "2026-01-31": "2026-01-30T23:00:00Z", "2026-01-31Z": "2026-01-31T00:00:00Z",
		"1136073845.5": "2006-01-01T00:04:05.5Z",
		"":             "", "-5m": "", "yesterday": "", "13:23": "", "1800-01-01": "", "9999-01-01": "",
	} {
		got, err := ParseSince(text, now)
		if (err == nil) != (want != "") || err == nil && time.Unix(0, got).UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("parseSince(%q) = %s, %v, want %s", text, time.Unix(0, got).UTC().Format(time.RFC3339Nano), err, want)
		}
	}
}

func TestParseTail(t *testing.T) {
	for text, want := range map[string]int64{"all": -1, "0": 0, "100": 100, "-1": math.MinInt64, "ten": math.MinInt64, "": math.MinInt64} {
		got, err := ParseTail(text)
		if (err == nil) != (want != math.MinInt64) || err == nil && got != want {
			t.Errorf("parseTail(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
}
