package servicespec

import (
	"fmt"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/invisible"
	"warden/internal/lazy"
	"warden/internal/typed"
)

var zonePrefix = lazy.Regexp(`^(?i:(?:CRON_)?TZ)=["']?([^ "']+)["']? (.+)`)

// completeSchedule rewrites the spellings of other crons into those that every manager knows.
// current is the schedule that an update replaces, or nil.
func completeSchedule(at, current *api.Schedule) (warnings []warden.Reason) {
	text := typed.Tidy(at.GetCron())
	if text == "" {
		return nil
	}
	at.TimeZone = invisible.Trim(at.TimeZone)
	// A zone that the update has only inherited gives way. Managers refuse two zones that differ.
	inherited := at.TimeZone == "" || at.TimeZone == current.GetTimeZone()
	if m := zonePrefix().FindStringSubmatch(text); m != nil && (inherited || at.TimeZone == m[1]) {
		at.TimeZone, text = m[1], m[2]
	}
	doubts := typed.CronDoubts(text)
	at.Cron = typed.StoredCron(text)
	if word, rest, _ := strings.Cut(text, " "); strings.EqualFold(word, "@every") && at.EveryNs == 0 {
		if period, _ := typed.Period(rest); period > 0 { // Managers refuse any other text.
			at.EveryNs, at.Cron, at.TimeZone = int64(period), "", ""
			doubts = append(doubts, &typed.Doubt{Effect: "also runs a new job at once", Why: "it is a period",
				Hint: "if you want that, use --every or x-warden.every"})
		}
	}
	for _, d := range doubts {
		subject := fmt.Sprintf("the schedule %q", warden.Clip(text))
		warnings = append(warnings, warden.Reason{Class: WarnSchedule, Text: d.About(subject) + "; " + d.Hint})
	}
	return warnings
}
