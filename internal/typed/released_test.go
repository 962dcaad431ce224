package typed

import (
	"fmt"
	"math"
	"math/big"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/go-units"
	"pgregory.net/rapid"

	"warden"
)

// This file compares the parsers with those of release 0.4.

var libraryWords = regexp.MustCompile(`strconv|time: |invalid (syntax|size|suffix)|failed to|expected|maximum|descriptor`)

// keeps draws seeded texts from the pattern. If old accepts a text, parse must give the same value.
func keeps[T any](t *testing.T, pattern string, old, parse func(string) (T, error)) {
	t.Helper()
	texts, accepted := rapid.StringMatching(pattern), 0
	for seed := range 2000 {
		text := texts.Example(seed)
		got, err := parse(text)
		if err != nil && libraryWords.MatchString(err.Error()) {
			t.Fatalf("parse(%q) = %v, want no words of a library", text, err)
		}
		if want, refused := old(text); refused == nil {
			if accepted++; err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("parse(%q) = %v, %v, want %v", text, got, err, want)
			}
		}
	}
	if accepted < 100 {
		t.Errorf("the old parser accepts only %d texts of %s", accepted, pattern)
	}
}

func valid[T any](v T, ok bool) (T, error) {
	if !ok {
		return v, strconv.ErrSyntax
	}
	return v, nil
}

// oldScaled is the arithmetic of wardenctl's numbers, and of the processors in stack files.
func oldScaled(factor int64, round bool) func(string) (int64, error) {
	return func(s string) (int64, error) {
		r, ok := new(big.Rat).SetString(s)
		if !ok {
			return 0, strconv.ErrSyntax
		}
		r.Mul(r, big.NewRat(factor, 1))
		n := new(big.Int).Quo(r.Num(), r.Denom())
		return valid(n.Int64(), (round || r.IsInt()) && n.Sign() > 0 && n.IsInt64())
	}
}

func TestNumbersKeepTheirMeaning(t *testing.T) {
	const plain = `\d{0,4}(\.\d{0,3}|\.0{0,3})?`
	const number = `([+-]|0x)?` + plain + `([eEp]-?\d|/\d|_\d)?`
	keeps(t, `[+-]?(\d{1,20}|922337203685477580\d)`, func(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) }, Count[int64])
	keeps(t, `\d{1,20}|1844674407370955161\d`, func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) }, Count[uint64])
	keeps(t, plain, oldScaled(1, false), DottedCount[int64])
	keeps(t, number, oldScaled(1e9, false), CPUs)
	keeps(t, number, func(s string) (float64, error) {
		f, err := strconv.ParseFloat(s, 64)
		return valid(f, err == nil && f >= 0 && f <= 1)
	}, Ratio)
	keeps(t, `(?i)true|false|[tf012]`, strconv.ParseBool, Bool)
	bounded := func(n int64, err error) (int64, error) { return valid(n, err == nil && n >= 0 && n < math.MaxInt64) }
	keeps(t, number+` ?(?i:[kmgtp]?i?b?)`, func(s string) (int64, error) { return bounded(units.RAMInBytes(s)) }, Size)
	keeps(t, number+` ?(?i:[kmgtp]?i?b?)`, func(s string) (int64, error) { return bounded(units.FromHumanSize(s)) }, LogSize)
	// wardenctl has calculated exactly. Beyond these sizes, Docker's rounding can differ by a byte.
	keeps(t, `(`+plain+`[kmg]|\d\d?\.\d{0,3}t)(b|ib)?`, func(s string) (int64, error) {
		i := strings.IndexAny(s, "kmgt")
		return oldScaled(1<<(10*strings.IndexByte("bkmgt", s[i])), true)(s[:i])
	}, Size)
}

func TestTimesKeepTheirMeaning(t *testing.T) {
	const duration = `[+-]?(\d{0,5}(\.\d{0,12})?(ns|us|µs|ms|s|m|h|d|)){1,3}|\d{1,5}d`
	keeps(t, duration, time.ParseDuration, Duration)
	keeps(t, duration, func(s string) (time.Duration, error) { return valid(warden.ParsePeriod(s)) }, Period)
	now := time.Unix(1.8e9, 0).In(time.FixedZone("here", 3600))
	since := func(s string) (int64, error) { return Time(s, now) }
	keeps(t, `\d{1,11}(\.\d{0,11})?`, oldScaled(1e9, true), since)
	keeps(t, `20\d\d-0\d-[012]\d(T[01]?\d:[0-5]\d(:[0-5]\d([.,]\d{1,9})?)?)?(Z|[+-]0\d:[03]0)?`, func(s string) (int64, error) {
		for _, rest := range []string{"T15:04:05Z07:00", "T15:04Z07:00", "Z07:00", "T15:04:05", "T15:04", ""} {
			if at, err := time.ParseInLocation(time.DateOnly+rest, s, now.Location()); err == nil {
				return at.UnixNano(), nil
			}
		}
		return 0, strconv.ErrSyntax
	}, since)
}

// A schedule also keeps its stored text, so that a deploy without a change makes no new version.
func TestSchedulesKeepTheirMeaning(t *testing.T) {
	const item = `(\*|\?|[1-7]|[0-7]-[1-7]|\*/[1-9]|[1-7](-\d)?/\d\d?)`
	keeps(t, `(`+item+`(,`+item+`)?[ \t]{1,2}){4}(`+item+`|MON|fri-sun)`, func(s string) (string, error) {
		s = strings.ToLower(strings.Join(strings.Fields(s), " "))
		_, err := cronParser.Parse(s)
		return s, err
	}, func(s string) (string, error) { _, err := Cron(StoredCron(s)); return StoredCron(s), err })
}

// Releases 0.4 and 0.5 stored ranges that reach outside their field, with these meanings.
func TestRangesOutsideTheirFieldKeepTheirMeaning(t *testing.T) {
	for stored, meaning := range map[string]string{
		"0 24-6 * * *":      "0 0-6 * * *",
		"0 12,25-7/2 * * *": "0 1,3,5,7,12 * * *",
		"0 12,30-2 * * *":   "0 12 * * *",
		"0 12,30-2/2 * * *": "0 12 * * *",
		"60/20 * * * *":     "0,20,40 * * * *",
		"0 0 25-0 * *":      "0 0 25-31 * *",
		"0 0 1 nov-0 *":     "0 0 1 11,12 *",
		"0 0 * * 8-tue":     "0 0 * * 0-2",
	} {
		got, err := Cron(stored)
		want, _ := Cron(meaning)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Cron(%q) = %v, %v, want the same as %q", stored, got, err, meaning)
		}
	}
	for _, text := range []string{"0 24 * * *", "0 24-25 * * *", "0 30-2 * * *", "0 12,27-2/2 * * *", "0 0 0-5 * *", "0 0 0-0 * *"} {
		if _, err := Cron(text); err == nil {
			t.Errorf("Cron(%q) succeeds, want a refusal", text)
		}
	}
}

func TestEveryStepSelectsWhatCronSelects(t *testing.T) {
	for first := range 24 {
		for last := first; last < 24; last++ {
			for step := 1; step < 30; step++ {
				var want uint64
				for hour := first; hour <= last; hour += step {
					want |= 1 << hour
				}
				text := fmt.Sprintf("0 %d-%d/%d * * *", first, last, step)
				if got, err := Cron(StoredCron(text)); err != nil || got.Hour != want {
					t.Fatalf("Cron(StoredCron(%q)) = %v, %v, want the hours %b", text, got, err, want)
				}
			}
		}
	}
}
