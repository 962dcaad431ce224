// Package typed parses the values that people type into flags, variables and stack files. Each kind
// of value has one parser, which takes the spellings of cron, Docker, Kubernetes and Prometheus.
//
// A text that a release has accepted keeps its meaning. If its author may have meant something
// else, a function such as [MemoryDoubt] says so, and the caller warns. An error says in Warden's
// words what is wanted, and the caller adds the place and the value. Callers also check the limits
// of their setting. All functions are pure.
package typed

import (
	"errors"
	"strings"
	"unicode"
)

// Tidy drops format characters and the white space around a value. Any other run of white space
// becomes one ordinary space.
func Tidy(text string) string {
	return strings.Join(strings.Fields(strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, text)), " ")
}

func lower(text string) string { return strings.ToLower(Tidy(text)) }

// Bool parses the booleans of Go and of YAML 1.1, in any case.
func Bool(text string) (bool, error) {
	switch lower(text) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("want true or false")
}

// A Doubt is about a valid value that is probably a mistake.
type Doubt struct {
	Effect string // such as "is read as 4096 bytes"; only this field reveals the value
	Why    string
	Hint   string
}

// About returns the warning, without the hint. subject names the value.
func (d *Doubt) About(subject string) string { return subject + " " + d.Effect + ", because " + d.Why }
