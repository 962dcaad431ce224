package typed

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	cron "github.com/netresearch/go-cron"

	"warden"
	"warden/internal/lazy"
)

// As in Unix cron, a schedule that has both a day of the month and a day of the week runs on each
// day that matches one of the two.
var cronParser = cron.MustNewParser(cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor | cron.DowOrDom)

// The positions of a schedule's fields.
const (
	minuteField = iota
	hourField
	dayField
	monthField
	weekdayField
)

var cronFields = [...]struct {
	name, values string
	first, count int
	cycle        string // the time after which the field starts again
}{
	minuteField:  {"minute", "0 to 59", 0, 60, "hour"},
	hourField:    {"hour", "0 to 23", 0, 24, "day"},
	dayField:     {"day", "1 to 31", 1, 31, "month"},
	monthField:   {"month", "1 to 12 or jan to dec", 1, 12, "year"},
	weekdayField: {"weekday", "0 to 7 or sun to sat", 0, 7, "week"},
}

var cronNames = [len(cronFields)][]string{
	monthField:   {"jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"},
	weekdayField: {"sun", "mon", "tue", "wed", "thu", "fri", "sat"},
}

var longCronName = lazy.Regexp(`\b((sun|mon|tues|wednes|thurs|fri|satur)day|tues|thurs?|` +
	`january|february|march|april|june|july|august|sept|september|october|november|december)\b`)

// Cron parses a schedule as managers store it. It must accept no more than release 0.4, because any
// manager may become the leader. Clients call StoredCron first.
func Cron(text string) (*cron.SpecSchedule, error) {
	// The rest of the function finds the cause of an error.
	parsed, _ := cronParser.Parse(mapItems(text, normalizeRange))
	if times, ok := parsed.(*cron.SpecSchedule); ok {
		return times, nil
	}
	fields := strings.Fields(text)
	switch {
	case strings.HasPrefix(text, "@"):
		return nil, errors.New("the words are @hourly, @daily, @midnight, @weekly, @monthly, @yearly and @annually")
	case len(fields) > len(cronFields):
		return nil, fmt.Errorf("it has %d fields instead of 5; leave out seconds, a year and a command", len(fields))
	case len(fields) < len(cronFields):
		return nil, fmt.Errorf("it has only %d of 5 fields", len(fields))
	}
	for i, f := range cronFields {
		for item := range strings.SplitSeq(fields[i], ",") {
			if span, _, _ := strings.Cut(item, "/"); item != "" && !fitsField(i, span) {
				return nil, fmt.Errorf("the %s is %q, but must be %s", f.name, warden.Clip(item), f.values)
			} else if item != "" && !fitsField(i, item) {
				return nil, fmt.Errorf("the step of the %s %q must be a number from 1 that is smaller than its range", f.name, warden.Clip(item))
			}
		}
	}
	return nil, errors.New("it is too long")
}

// fitsField reports whether an item of a list is valid in the field at position i.
func fitsField(i int, item string) bool {
	_, err := cronParser.Parse(strings.Repeat("* ", i) + normalizeRange(i, item) + strings.Repeat(" *", weekdayField-i))
	return err == nil
}

// mapItems rewrites each item of a schedule's lists. rewrite also gets the position of the item's
// field. A text that cannot be a schedule stays as it is.
func mapItems(text string, rewrite func(i int, item string) string) string {
	fields := strings.Fields(text)
	if len(fields) != len(cronFields) || len(text) > cron.MaxSpecLength {
		return text
	}
	for i := range fields {
		items := strings.Split(fields[i], ",")
		for j, item := range items {
			items[j] = rewrite(i, item)
		}
		fields[i] = strings.Join(items, ",")
	}
	return strings.Join(fields, " ")
}

// normalizeRange rewrites a range that starts after the last value of the field at position i, or
// ends before the first. The hours "24-6" become "0-6", and the days "25-0" become "25-31". Stored
// schedules may have such ranges, but the library refuses them.
func normalizeRange(i int, item string) string {
	first, count := cronFields[i].first, cronFields[i].count
	if i == weekdayField {
		count++ // Sunday is both 0 and 7.
	}
	last := first + count - 1
	span, step, hasStep := strings.Cut(item, "/")
	from, to, hasEnd := strings.Cut(span, "-")
	if !hasEnd && !hasStep {
		return item
	}
	if hasStep {
		step = "/" + step
	}
	start, end := cronValue(i, from), last
	if hasEnd {
		end = cronValue(i, to)
	}
	inside := func(value int) bool { return first <= value && value <= last }
	startsLate := start > last && inside(end) && start-count <= end
	endsEarly := inside(start) && first == 1 && end == 0
	selectsNothing := 0 <= end && end <= last && start-count > end
	// The releases refused a step above 1 if the range started directly after its end.
	_, stride := cutStep(item)
	stepWasValid := !hasStep || stride == 1 || (stride > 1 && start-count > end+1)
	switch {
	case selectsNothing && stepWasValid:
		return "" // This removes the item, because the library skips empty items.
	case startsLate:
		start -= count
	case endsEarly:
		end = last
	default:
		return item
	}
	return fmt.Sprintf("%d-%d%s", start, end, step)
}

// cronValue returns the value of a number or a name in the field at position i, or -1.
func cronValue(i int, word string) int {
	if number, err := strconv.Atoi(word); err == nil {
		return number
	}
	if at := slices.Index(cronNames[i], lower(word)); at >= 0 {
		return cronFields[i].first + at
	}
	return -1
}

// cutStep splits an item such as "*/5". The step is 0 if it is missing or no number.
func cutStep(item string) (span string, step int) {
	span, number, _ := strings.Cut(item, "/")
	step, _ = strconv.Atoi(number)
	return span, step
}

// StoredCron rewrites the spellings that other crons accept and Cron does not: whole names such as
// "Monday", and steps such as "*/60", which select only the start of their range. Mistakes stay for
// Cron to report.
func StoredCron(text string) string {
	if len(text) > cron.MaxSpecLength {
		return lower(text)
	}
	return mapItems(lower(text), respellItem)
}

// respellItem does the work of StoredCron for one item of the field at position i.
func respellItem(i int, item string) string {
	if fitsField(i, item) {
		return item
	}
	item = longCronName().ReplaceAllStringFunc(item, func(name string) string { return name[:3] })
	span, step := cutStep(item)
	stepIsTooLong := step > 1 && fitsField(i, span) && !fitsField(i, item)
	if !stepIsTooLong {
		return item
	}
	start, _, _ := strings.Cut(span, "-")
	if start == "*" || start == "?" {
		return strconv.Itoa(cronFields[i].first)
	}
	return start
}

// CronDoubts returns the doubts about a schedule as it was typed.
func CronDoubts(text string) (doubts []*Doubt) {
	fields := strings.Fields(lower(text))
	times, err := Cron(StoredCron(text))
	if err != nil || len(fields) != len(cronFields) {
		return nil
	}
	for i, f := range cronFields {
		// A smaller step that does not divide the cycle, such as */7, is usual and nearly even.
		span, step := cutStep(fields[i])
		if step > f.count || span == "*" && 2*step > f.count && step < f.count {
			doubts = append(doubts, &Doubt{fmt.Sprintf("does not run every %d %ss", step, f.name), "a step starts again in each " + f.cycle,
				"for a fixed period, use --every or x-warden.every"})
		}
	}
	const star = 1 << 63 // The library sets this bit for a * without a step.
	if fields[minuteField] == "*" && times.Hour&star == 0 && !strings.Contains(fields[hourField], "-") {
		doubts = append(doubts, &Doubt{"runs 60 times in each of its hours", "the minute is *", "write 0 for one run, or 0-59 to keep all"})
	}
	// A day must match both fields if one of them is a star. Vixie cron looks for the star only at
	// the start of a field, and ignores a step.
	both := (times.Dom|times.Dow)&star != 0
	bothInVixie := strings.ContainsAny(fields[dayField][:1]+fields[weekdayField][:1], "*?")
	if bothInVixie && !both {
		doubts = append(doubts, &Doubt{"runs when the day or the weekday matches, while Vixie cron needs both to match",
			"Warden takes a * with a step for a restriction", "write * in one of the two fields; to keep this meaning, write a range such as 1-31/2"})
	} else if both && !bothInVixie {
		doubts = append(doubts, &Doubt{"runs when both the day and the weekday match, while Vixie cron runs it every day",
			"a list has a * that is not its first item", "write * alone"})
	}
	return doubts
}
