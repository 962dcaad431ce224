package specrule

import (
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden"
	"warden/api"
)

func at(t *testing.T, text string) time.Time {
	t.Helper()
	parsed, err := time.Parse(time.RFC3339, text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestNextRun(t *testing.T) {
	for _, c := range []struct{ why, cron, zone, after, want string }{
		{"the default zone is UTC", "30 4 * * *", "", "2027-01-05T04:30:00Z", "2027-01-06T04:30:00Z"},
		{"a zone shifts the time", "30 4 * * mon-fri", "Europe/Berlin", "2027-01-08T12:00:00Z", "2027-01-11T03:30:00Z"},
		{"7 is Sunday", "0 0 * * 7", "", "2027-01-05T00:00:00Z", "2027-01-10T00:00:00Z"},
		{"a word", "@monthly", "", "2027-01-05T00:00:00Z", "2027-02-01T00:00:00Z"},
		{"a day and a weekday mean either", "0 0 13 * fri", "", "2027-01-05T00:00:00Z", "2027-01-08T00:00:00Z"},
		{"a leap day", "0 0 29 2 *", "", "2096-03-01T00:00:00Z", "2104-02-29T00:00:00Z"},
		{"a skipped hour still gets its run", "30 2 * * *", "Europe/Berlin", "2027-03-27T12:00:00Z", "2027-03-28T01:30:00Z"},
		{"so does a skipped midnight", "@daily", "America/Santiago", "2027-09-04T12:00:00Z", "2027-09-05T04:00:00Z"},
		{"a repeated hour gets a run", "30 1 * * *", "America/New_York", "2027-11-06T12:00:00Z", "2027-11-07T05:30:00Z"},
		{"but no second run", "30 1 * * *", "America/New_York", "2027-11-07T05:30:00Z", "2027-11-08T06:30:00Z"},
		{"nor does it east of Greenwich", "30 2 * * *", "Europe/Berlin", "2027-10-31T01:30:00Z", "2027-11-01T01:30:00Z"},
		{"an hourly job runs in both hours", "30 * * * *", "Europe/Berlin", "2027-10-31T00:30:00Z", "2027-10-31T01:30:00Z"},
	} {
		got, err := NextRun(&api.Schedule{Cron: c.cron, TimeZone: c.zone}, at(t, c.after))
		if err != nil || !got.Equal(at(t, c.want)) {
			t.Errorf("%s: NextRun(%q, %q, %s) = %s, %v, want %s", c.why, c.cron, c.zone, c.after, got.UTC(), err, c.want)
		}
	}
}

func TestBadSchedulesAreRefusedWithTheCause(t *testing.T) {
	for want, s := range map[string]*api.Schedule{
		"must be 0 to 59":      {Cron: "61 * * * *"},
		"cannot be parsed":     {Cron: "0 0 0 * * *"},
		"no day that exists":   {Cron: "0 0 30 2 *"},
		"--every":              {Cron: "@every 1s"},
		"the words are":        {Cron: "@manual"},
		"--time-zone":          {Cron: "cron_tz=utc 0 0 * * *"},
		"with its capitals":    {Cron: "@daily", TimeZone: "europe/berlin"},
		`no time zone "Local"`: {Cron: "@daily", TimeZone: "Local"},
		`no time zone "../`:    {Cron: "@daily", TimeZone: "../../../etc/passwd"},
		"the period is 1ms":    {EveryNs: int64(time.Millisecond)},
	} {
		err := CheckSchedule(s, time.Now())
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error()+warden.HintOf(err), want) {
			t.Errorf("CheckSchedule(%v) = %v, want a refusal with %q", s, err, want)
		}
	}
}

// A run that is not later than the last one would make the job run without a pause.
func TestEveryScheduleMovesForward(t *testing.T) {
	field := rapid.SampledFrom([]string{"*", "0", "1", "2", "5", "*/7", "1-5", "5-1", "2,3", "?", "L", "1#2", "1W", "H", "-1", "*/0", ""})
	rapid.Check(t, func(t *rapid.T) {
		s := &api.Schedule{Cron: strings.Join(rapid.SliceOfN(field, 5, 5).Draw(t, "fields"), " "),
			TimeZone: rapid.SampledFrom([]string{"", "Europe/Berlin", "America/Santiago", "Australia/Lord_Howe"}).Draw(t, "zone")}
		after := time.Unix(rapid.Int64Range(1.8e9, 1.9e9).Draw(t, "time"), 5)
		if next, err := NextRun(s, after); err == nil && !next.After(after) {
			t.Fatalf("NextRun(%v, %s) = %s, want a later time", s, after, next)
		}
	})
}
