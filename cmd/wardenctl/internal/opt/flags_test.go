package opt

import (
	"math"
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90d": 90 * 24 * time.Hour, "1h30m": 90 * time.Minute, "500ms": 500 * time.Millisecond,
		"": 0, "5": 0, "0": 0, "0d": 0, "-1h": 0, "-1d": 0, "99999999d": 0, "d": 0, "forever": 0,
	} {
		got, err := ParseDuration(text)
		if got != want || (err == nil) != (want > 0) {
			t.Errorf("parseDuration(%q) = %s, %v, want %s", text, got, err, want)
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
