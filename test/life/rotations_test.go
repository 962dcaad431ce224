package life

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// This file judges which passwords the tasks of the ordinary application get.

// errBehind marks a rotation that has not reached all tasks.
var errBehind = errors.New("the rotation has not ended")

// appTasks returns the application's tasks on the hosts that belong to the cluster.
func (w *seen) appTasks() (inside []task) {
	w.change(func() { inside = filter(w.ofApp, func(t task) bool { return w.isInside(t.host) }) })
	return inside
}

func (w *seen) isStolen(password string) bool { return slices.Contains(locked(w, &w.stolen), password) }

// findingsAt returns the findings of `status` on a manager, one on each line.
func findingsAt(m *machine) (findings string, isWell bool) {
	m.programsMu.RLock()
	defer m.programsMu.RUnlock()
	out, _, code := m.Try("status", "--format", "{{range .Unwell}}{{println .}}{{end}}{{range .Notes}}{{println .}}{{end}}")
	return out, code == 0
}

// tendApp returns nil once each service has its tasks, all tasks have the newest password, and no
// update is under way. Meanwhile, the operator does only what findings say. So a rotation that
// stops without a finding never ends, and neither does one whose finding has a useless step.
func (s *story) tendApp() error {
	err := s.appHas(s.app.password)
	if err == nil {
		return s.appIsUpdated()
	}
	findings, _ := findingsAt(s.presentManagers()[0])
	findings = strings.Join(filter(strings.SplitAfter(findings, "\n"), func(f string) bool { return strings.Contains(f, appStack+"_") }), "")
	s.unpin(findings)
	return fmt.Errorf("%w\nstatus has these findings about the application: %q", err, findings)
}

// appHas returns an error unless each service has its tasks, and all of them have the password.
func (s *story) appHas(password string) error {
	running := s.seen.appTasks()
	for _, t := range running {
		if got := t.value(appTarget); got != password {
			return fmt.Errorf("%w: %s has the password %q, want %q", errBehind, t, got, password)
		}
	}
	for _, v := range appServices {
		if tasks := filter(running, func(t task) bool { return t.service == v }); len(tasks) != v.replicas {
			return fmt.Errorf("%s has the tasks %v, want %d", v.name, tasks, v.replicas)
		}
	}
	return nil
}

// appIsUpdated returns an error while an update of the application may still fail.
func (s *story) appIsUpdated() error {
	if s.app.updated == s.app.password {
		return nil
	}
	args := []string{"service", "inspect", "--format", "{{with .UpdateStatus}}{{.State}}{{end}}"}
	for _, v := range appServices {
		args = append(args, v.name)
	}
	states, err := s.as(deployer, args...)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(strings.Fields(states), func(state string) bool { return !strings.HasSuffix(state, "completed") }) {
		return fmt.Errorf("%w: the updates are %q", errBehind, strings.Fields(states))
	}
	s.app.updated = s.app.password
	return nil
}

// mayResume says whether the operator may continue the paused update of a service. The application
// gets only good passwords, so its pauses must end by themselves unless an event has cost a task.
func (s *story) mayResume(name string) bool {
	x := s.excuses
	costsTasks := func(w *machine) bool { return x.lost[w] || x.away[w] || x.full[w] }
	return !strings.HasPrefix(name, appStack+"_") || x.restored || slices.ContainsFunc(s.members(shop), costsTasks)
}

// watchStolen reads `status` whenever a task has a stolen password, also in the midst of events.
func (s *story) watchStolen() {
	turn := 0
	s.every(3*time.Second, func() {
		turn++
		if err := s.stolenIsNamedAt(s.managers[turn%len(s.managers)]); err != nil {
			s.seen.change(func() { s.seen.unnamed = err })
		}
	})
}

func (s *story) judgeStolen(facts) error {
	return errors.Join(locked(&s.seen, &s.seen.unnamed), s.stolenIsNamedAt(s.presentManagers()[0]))
}

// stolenIsNamedAt returns an error if a task has a stolen password before and after a call of
// `status` that is well, and that names neither the secret nor the task's service as affected. Any
// goroutine may call it.
func (s *story) stolenIsNamedAt(m *machine) error {
	hasStolen := func(t task) bool { return s.seen.isStolen(t.value(appTarget)) }
	tasks := filter(s.seen.appTasks(), hasStolen)
	if len(tasks) == 0 {
		return nil
	}
	findings, isWell := findingsAt(m)
	for _, t := range filter(s.seen.appTasks(), hasStolen) {
		names := regexp.MustCompile(stillUsable + "(an old value of )?secret " + appSecret + ",|a compromised node had: .*" + t.service.name)
		if isWell && slices.Contains(tasks, t) && !names.MatchString(findings) {
			return fmt.Errorf("at %s, %s has a stolen password, but status on %s has only these findings:\n%s",
				time.Now().UTC().Format(clock), t, m, findings)
		}
	}
	return nil
}
