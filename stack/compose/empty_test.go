package compose

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func problemsOfEmpty(t *testing.T, file string) []Problem {
	_, problems := Load(t.Context(), Options{Name: "s", Files: []string{"-"}, Stdin: strings.NewReader(file),
		Environ: []string{"EMPTY=", "BLANK= \r"}})
	return problems
}

// Each key of a service that takes a single value or a list is tried with an empty variable.
func TestNoKeyTakesAnEmptyVariableSilently(t *testing.T) {
	var try func(s *shape, around string)
	try = func(s *shape, around string) {
		switch {
		case s.verdict != nil, s.form == settingForm:
		case s.keys != nil:
			for key, child := range s.keys {
				needed := map[string]string{"type": "type: volume, ", "target": "target: 80, "}[s.needs]
				if s.needs == "type" && key != "target" {
					needed += "target: /a, "
				}
				if key == s.needs {
					needed = ""
				}
				try(child, fmt.Sprintf(around, "{"+needed+key+": %s}"))
			}
		case s.form == mapForm:
			try(s.each, fmt.Sprintf(around, "{default: %s}"))
		case s.form == listForm && (s.long == nil || s.each.keys != nil):
			try(s.each, fmt.Sprintf(around, "[%s]"))
		default:
			for _, value := range []string{`"${EMPTY}"`, `"$BLANK"`, `"${UNSET}"`} {
				if file := fmt.Sprintf(around, value); len(problemsOfEmpty(t, file)) == 0 {
					t.Errorf("Load(%s) reports nothing", file)
				}
			}
		}
	}
	for key, s := range serviceShape().keys {
		try(s, "{name: s, services: {a: {image: a, "+key+": %s}}}")
	}
}

// An empty value that changes a service's meaning gives a warning. If a variable caused it and the
// result is dangerous, the warning asks for confirmation.
func TestEmptyValues(t *testing.T) {
	for _, c := range []struct {
		keys, want string
		asks       bool
	}{
		{`x-warden: {schedule: "${EMPTY}"}`, "has no schedule", true},
		{`x-warden: {schedule: "${UNSET}"}`, "has no schedule", true},
		{`x-warden: {schedule: "${UNSET:-}"}`, "has no schedule", true},
		{`x-warden: {schedule: ""}`, "has no schedule", false},
		{`x-warden: {schedule: "", every: 1h, seed: "", time_zone: "", affinities: []}`, "", false},
		{`x-warden: {schedule: ""}, deploy: {mode: replicated-job}`, "", false},
		{`user: "$EMPTY:$EMPTY"`, "may be root", true},
		{`healthcheck: {test: "$BLANK"}`, "checks nothing", true},
		{`volumes: [{type: volume, source: "$EMPTY", target: /a}]`, "data is lost", true},
		{`ports: ["$EMPTY:80"]`, "the cluster chooses", false},
		{`ports: ["$EMPTY:80:80"]`, "all addresses", false},
		{`deploy: {labels: ["warden.zone=$EMPTY"]}`, "names no zone", true},
		{`cap_drop: null`, "drops no capability", false},
		{`hostname: "$EMPTY"`, "is empty", false},
		{`hostname: "${EMPTY:-}", environment: {A: "$EMPTY"}, command: [a, "$EMPTY"]`, "", false},
	} {
		got := problemsOfEmpty(t, "services: {a: {image: a, "+c.keys+"}}")
		fits := func(p Problem) bool { return p.Warning && strings.Contains(p.Text, c.want) && p.Confirm == c.asks }
		if c.want == "" && len(got) > 0 || c.want != "" && !slices.ContainsFunc(got, fits) {
			t.Errorf("Load(%s) = %+v, want %q, Confirm = %t", c.keys, got, c.want, c.asks)
		}
	}
}
