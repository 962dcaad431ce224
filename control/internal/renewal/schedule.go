package renewal

import (
	"cmp"
	"strings"
	"time"
	_ "time/tzdata" // A manager's host may have no time zones.

	cron "github.com/netresearch/go-cron"

	"warden"
	"warden/api"
)

// As in the cron of Unix, a line with both a day of the month and a day of the week means either.
var parser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom)

// CheckSchedule refuses a schedule that cannot be parsed, or that never comes. Errors: CodeInvalid.
func CheckSchedule(s *api.Schedule, now time.Time) error {
	if s.GetCron() == "" {
		return api.CheckPeriod(s.GetEveryNs())
	}
	_, err := nextRun(s, now)
	return err
}

// nextRun returns the first time of a cron schedule that follows after. If the clocks go back, a
// job with fixed hours runs only in the first of the two equal hours.
func nextRun(s *api.Schedule, after time.Time) (time.Time, error) {
	const syntax = `write minute, hour, day, month and weekday, such as "30 4 * * mon-fri", or a word such as @daily`
	refuse := func(hint, format string, args ...any) (time.Time, error) {
		return time.Time{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "", format, args...), hint)
	}
	zone, err := time.LoadLocation(cmp.Or(s.TimeZone, "UTC"))
	if err != nil || s.TimeZone == "Local" { // Each manager would have its own local zone.
		return refuse("write a name of the tz database with its capitals, such as Europe/Berlin", "there is no time zone %q", warden.Clip(s.TimeZone))
	}
	if strings.Contains(s.Cron, "=") {
		return refuse("give the time zone with --time-zone", "the schedule %q has an assignment", warden.Clip(s.Cron))
	}
	parsed, err := parser.Parse(s.Cron)
	if err != nil {
		return refuse(syntax, "the schedule %q cannot be parsed: %s", warden.Clip(s.Cron), warden.Cut(err.Error(), 200))
	}
	times, isCron := parsed.(*cron.SpecSchedule)
	if !isCron {
		return refuse("give a period with --every", "the schedule %q is not in cron's syntax", warden.Clip(s.Cron))
	}
	const allHours = 1<<24 - 1
	// The 29th of February may be eight years away.
	own := *times
	own.Location, own.MaxSearchYears = zone, 9
	next := own.Next(after.In(zone))
	for own.Hour&allHours != allHours && !next.IsZero() && repeated(next) {
		next = own.Next(next)
	}
	if next.IsZero() {
		return refuse(syntax, "the schedule %q names no day that exists", warden.Clip(s.Cron))
	}
	return next, nil
}

// repeated reports whether the clocks of t's zone have shown the same time shortly before.
func repeated(t time.Time) bool {
	change, _ := t.ZoneBounds()
	_, before := change.Add(-time.Second).Zone()
	_, now := t.Zone()
	return !change.IsZero() && t.Sub(change) < time.Duration(before-now)*time.Second
}
