package specrule

import (
	"cmp"
	"strings"
	"time"
	_ "time/tzdata" // A manager's host may have no time zones.

	cron "github.com/netresearch/go-cron"

	"warden"
	"warden/api"
	"warden/internal/typed"
)

// CheckSchedule refuses a schedule that cannot be parsed, or that names no existing day. Errors:
// CodeInvalid.
func CheckSchedule(s *api.Schedule, now time.Time) error {
	if s.GetCron() == "" {
		return api.CheckPeriod(s.GetEveryNs())
	}
	_, err := NextRun(s, now)
	return err
}

// NextRun returns the earliest time of a cron schedule that is later than after. If the clocks go
// back, a schedule that covers all 24 hours also runs in the repeated hour.
func NextRun(s *api.Schedule, after time.Time) (time.Time, error) {
	const syntax = `write minute, hour, day, month and weekday, such as "30 4 * * mon-fri", or a word such as @daily`
	refuse := func(hint, format string, args ...any) (time.Time, error) {
		return time.Time{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "", format, args...), hint)
	}
	zone, err := time.LoadLocation(cmp.Or(s.TimeZone, "UTC"))
	if err != nil || s.TimeZone == "Local" { // Each manager would have its own local zone.
		return refuse("write a name of the tz database with its capitals, such as Europe/Berlin", "there is no time zone %q", warden.Clip(s.TimeZone))
	}
	if strings.Contains(s.Cron, "=") {
		return refuse("give the time zone only with --time-zone", `the schedule %q contains "="`, warden.Clip(s.Cron))
	}
	times, err := typed.Cron(s.Cron)
	if err != nil && strings.HasPrefix(s.Cron, "@every") {
		return refuse("give a period with --every, such as 90m", "the schedule %q is not in cron's syntax", warden.Clip(s.Cron))
	} else if err != nil {
		return refuse(syntax, "the schedule %q cannot be parsed: %v", warden.Clip(s.Cron), err)
	}
	own := *times
	own.MaxSearchYears = 9 // The 29th of February may be eight years away.
	var next time.Time
	if allHours := uint64(1<<24 - 1); own.Hour&allHours == allHours {
		own.Location = zone
		next = own.Next(after)
	} else {
		next = nextOnWall(own, after.In(zone))
	}
	if next.IsZero() {
		return refuse(syntax, "the schedule %q names no day that exists", warden.Clip(s.Cron))
	}
	return next, nil
}

// nextOnWall returns the first time after the given one at which the clocks of its zone show a time
// of the schedule, or the zero time. Each such time counts once, even if the clocks skip it or show
// it twice. The library alone would lose a run where the clocks skip midnight.
func nextOnWall(times cron.SpecSchedule, after time.Time) time.Time {
	in := func(t time.Time, zone *time.Location) time.Time {
		return time.Date(t.Year(), t.Month(), t.Day(), t.Hour(), t.Minute(), t.Second(), 0, zone)
	}
	times.Location = time.UTC
	for wall := times.Next(in(after, time.UTC)); !wall.IsZero(); wall = times.Next(wall) {
		next := in(wall, after.Location())
		// time.Date may put a skipped time before the change of the clocks.
		if next = next.Add(max(0, wall.Sub(in(next, time.UTC)))); next.After(after) {
			return next
		}
	}
	return time.Time{}
}
