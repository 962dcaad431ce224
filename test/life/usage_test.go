package life

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// usage is one answer of `service stats`.
type usage struct {
	asked time.Time
	table string
	err   error
}

// watchUsage keeps asking each manager what the tasks use, also during all later events.
var watchUsage = event{"watch the usage", func(s *story, _ *rand.Rand) (end func()) {
	args := []string{"service", "stats", "--no-stream", "--format", "{{.Name}} {{.Node}} {{.Memory}} {{.PIDs}}"}
	for _, v := range services {
		args = append(args, v.name)
	}
	for _, m := range s.managers {
		s.every(callPace, func() {
			u := usage{asked: time.Now()}
			u.table, u.err = result(m.Try(args...))
			s.seen.change(func() { s.seen.usage[m] = u })
		})
	}
	s.hasUsage = true
	return nil
}}

func (s *story) judgeUsage(facts) error {
	return within(settleTime, func() error { return s.usageIsComplete(s.seen.running()) })
}

// usageIsComplete returns an error unless each manager has had figures for exactly these tasks,
// since the events have ended.
func (s *story) usageIsComplete(tasks []task) error {
	var want []string
	for _, t := range filter(tasks, func(t task) bool { return !t.host.isRemoved }) {
		want = append(want, t.service.name+" on "+t.host.Name)
	}
	slices.Sort(want)
	var wrong []error
	for _, m := range filter(s.managers, func(m *machine) bool { return !m.isRemoved && s.hasUsage }) {
		var u usage
		s.seen.change(func() { u = s.seen.usage[m] })
		var got []string
		for row := range strings.Lines(u.table) {
			if cells := strings.Fields(row); len(cells) == 4 && !slices.Contains(cells, "-") {
				service, _, _ := strings.Cut(cells[0], ".")
				got = append(got, service+" on "+cells[1])
			}
		}
		if slices.Sort(got); u.asked.Before(s.calmSince) {
			wrong = append(wrong, fmt.Errorf("service stats on %s has not answered since the events", m))
		} else if u.err != nil || !slices.Equal(got, want) {
			wrong = append(wrong, fmt.Errorf("service stats on %s has figures for %q, want %q:\n%s", m, got, want, u.table))
		}
	}
	return errors.Join(wrong...)
}
