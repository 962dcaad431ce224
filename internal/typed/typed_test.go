package typed

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// parses checks each text, also as an editor leaves it. A result that starts with ! is a part of
// the error.
func parses[T any](t *testing.T, name string, parse func(string) (T, error), cases map[string]string) {
	t.Helper()
	for text, want := range cases {
		for _, text := range []string{text, "\ufeff " + strings.ReplaceAll(text, " ", "\u00a0") + "\u200b\r"} {
			got, err := parse(text)
			if cause, refused := strings.CutPrefix(want, "!"); refused != (err != nil) ||
				refused && !strings.Contains(err.Error(), cause) || !refused && fmt.Sprint(got) != want {
				t.Errorf("%s(%q) = %v, %v, want %s", name, text, got, err, want)
			}
		}
	}
}

// Each parser gives the listed value for a spelling. A value that starts with "!" is a part of the
// expected error.
func TestSpellings(t *testing.T) {
	parses(t, "Period", Period, map[string]string{"1w": "168h0m0s", "1d12h": "36h0m0s", "1.5d": "36h0m0s", "1y": "8760h0m0s",
		"1H30M": "1h30m0s", "2 days 5 min": "48h5m0s", "0": "0s", "1M": "!months", "1y6M": "!months", "3mo": "!months",
		"300y": "!292 years", "5": "!want a", "": "!want a", "-1h": "!want a", "1d2": "!want a", "1..2d": "!want a", "1 2h": "!want a"})
	parses(t, "Size", Size, map[string]string{"64Gi": "68719476736", "1.5 KB": "1536", "129e6": "129000000", "1i": "!want a",
		"1,5g": "!want a", "-1": "!want a", "nan k": "!want a", "inf k": "!want a", "9999999t": "!want a", "": "!want a"})
	parses(t, "LogSize", LogSize, map[string]string{"1m": "1000000", "1MiB": "1000000", "1Mi": "1048576"})
	parses(t, "CPUs", CPUs, map[string]string{"500m": "500000000", "1.5": "1500000000", "500M": "!want a", "m": "!want a",
		"0,5": "!want a", "1e999999999": "!want a", "": "!want a"})
	parses(t, "Count", Count[uint16], map[string]string{"010": "10", "2.0": "2", "1k": "1000", "65535": "65535", "65536": "!too large",
		"1.000": "!thousands", "1,000": "!whole", "1 000": "!whole", "1.5": "!whole", "-1": "!0 or more", "": "!whole"})
	parses(t, "Ratio", Ratio, map[string]string{"25%": "0.25", "1": "1", "25": "!0 to 1", "nan": "!0 to 1"})
	parses(t, "Bool", Bool, map[string]string{"Yes": "true", "y": "true", "ON": "true", "off": "false", "No": "false", "n": "false", "": "!true or"})
	parses(t, "Date", func(s string) (string, error) {
		at, err := Date(s, time.FixedZone("here", 3600))
		return at.UTC().Format(time.TimeOnly), err
	}, map[string]string{"2026-01-31 13:23": "12:23:00", "2026-01-31t13z": "13:00:00", "2026-01-31 13:23:37.5 +0200 EET": "11:23:37",
		"2026-01-31 13:23 UTC": "13:23:00", "2026-01-31 13:23 CST": "!want a time"})
	parses(t, "StoredCron", func(s string) (string, error) { _, err := Cron(StoredCron(s)); return StoredCron(s), err }, map[string]string{
		"*/60 */24 */31 */12 7": "0 0 1 1 7", "5-59/60,*/90 * * * *": "5,0 * * * *", "0 0 * June Monday-Friday": "0 0 * jun mon-fri",
		"@Daily": "@daily", "@reboot": "!the words are", "0 24 * * *": `!the hour is "24", but must be 0 to 23`, "0 0 L * *": "!the day is",
		"*/0 * * * *": "!the step", "70/80 * * * *": "!0 to 59", "0 0 0 * * *": "!seconds", "0 0": "!only 2"})
}

func TestAPlainCountAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(100, func() { _, _ = Count[int64]("8080") }); n != 0 {
		t.Errorf("Count(8080) allocates %v times, want 0", n)
	}
}

func TestTime(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.FixedZone("here", 3600))
	for text, want := range map[string]string{
		"42m": "2026-03-01T10:18:00Z", "1d": "2026-02-28T11:00:00Z", "0s": "2026-03-01T11:00:00Z", "0": "2026-03-01T11:00:00Z",
		"2026-01-31T13:23:37Z": "2026-01-31T13:23:37Z", "2026-01-31T13:23:37.5+02:00": "2026-01-31T11:23:37.5Z",
		"2026-01-31T13:23:37": "2026-01-31T12:23:37Z",
		"2026-01-31T13:23":    "2026-01-31T12:23:00Z", "2026-01-31": "2026-01-30T23:00:00Z", "2026-01-31Z": "2026-01-31T00:00:00Z",
		"1136073845.5": "2006-01-01T00:04:05.5Z",
		"":             "", "-5m": "", "yesterday": "", "13:23": "", "1800-01-01": "", "9999-01-01": "",
	} {
		got, err := Time(text, now)
		if (err == nil) != (want != "") || err == nil && time.Unix(0, got).UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("Time(%q) = %s, %v, want %s", text, time.Unix(0, got).UTC().Format(time.RFC3339Nano), err, want)
		}
	}
}

// Each finder doubts the texts that probably mean something else than the user intended, and none
// of the sound ones. A "|" separates the texts.
func TestDoubts(t *testing.T) {
	cronDoubt := func(text string) *Doubt { return append(CronDoubts(text), nil)[0] }
	for _, c := range []struct {
		find            func(string) *Doubt
		doubtful, sound string
	}{
		{CountDoubt, "1.000|10.000\r", "1000|1.0|0.000"},
		{MemoryDoubt, "4096|262144|0.5|1.024m|1.000g", "0|4096b|4096m|536870912|1.125g"},
		{SizeDoubt, "64", "65536"},
		{CPUsDoubt, "500|1.500m", "500m|128|1.000"},
		{DurationDoubt, "5.000ms", "5.000s|1.5h"},
		{TimeDoubt, "30|20260131", "0|1|30m|1769865817"},
		{cronDoubt, "* * */2 * mon|0 0 1 * */2|0 0 */31 * mon|0 0 1,* * mon|*/90 * * * *|*/45 * * * *|0 */36 * * *|* 4 * * *|* */2 * * *",
			"* * * * *|*/60 * * * *|*/7 * * * *|0 0 */2 * *|0 0 1-31/2 * mon|0 0 ? * mon|0 0 */1 * mon|* 9-17 * * *|@daily|x"},
	} {
		for want, texts := range map[bool]string{true: c.doubtful, false: c.sound} {
			for text := range strings.SplitSeq(texts, "|") {
				if got := c.find(text); (got != nil) != want {
					t.Errorf("the doubt about %q is %v, want one: %t", text, got, want)
				}
			}
		}
	}
}
