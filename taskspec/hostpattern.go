package taskspec

import (
	"regexp"
	"strings"
)

// HostnamePattern returns a regular expression for the names that a host name with placeholders
// gives to the tasks of a service, in lower case and without a final dot. isOpen reports that nodes
// alone choose the first label, so that the expression also matches the names of unrelated hosts.
// Pure.
func HostnamePattern(text, service string, labels map[string]string) (pattern string, isOpen bool) {
	facts := SampleFacts(service, labels, 0, false)
	id := strings.Repeat(`[a-z0-9]`, len(facts.TaskID))
	slot := `(?:[0-9]+|` + id + `)`
	literal := func(s string) string { return regexp.QuoteMeta(strings.ToLower(s)) }
	const ofNode = `[a-z0-9-]+`
	for p := range pieces([]byte(strings.TrimSuffix(text, ".")), false) {
		switch p.name {
		case serviceID, nodeID, taskID:
			pattern += id
		case taskSlot:
			pattern += slot
		case taskName:
			pattern += literal(service) + `\.` + slot + `\.` + id
		case nodeHostname, nodeOS, nodeArch:
			pattern += ofNode
		default:
			value, _ := facts.value(p)
			pattern += literal(value)
		}
	}
	first, _, _ := strings.Cut(pattern, `\.`)
	return "^" + pattern + "$", strings.ReplaceAll(first, ofNode, "") == ""
}
