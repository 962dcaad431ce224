package dockerapi

import (
	"math"
	"testing"
	"time"
)

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)
	const march = 1772323200e9 // the start of 1 March
	for text, want := range map[string]int64{
		"": 0, "0": 1, "-5": 1, "12": 12e9, "12.5": 12.5e9, "1.0000000019": 1e9 + 1, "9223372036.9": math.MaxInt64,
		"36h": march, "2026-03-01": march, "2026-03-01T00:00": march, "2026-03-01T01:00:00+01:00": march, "1772323200.0": march,
		"1900-01-01": 1, "9999-01-01": math.MaxInt64,
	} {
		if got, err := parseTime("since", text, now); got != want || err != nil {
			t.Errorf("parseTime(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"yesterday", "1n", "1h5"} {
		if got, err := parseTime("since", text, now); err == nil {
			t.Errorf("parseTime(%q) = %d, want an error", text, got)
		}
	}
}
