package compose

import (
	"slices"
	"strings"

	"warden/dockerspec"
)

// This file warns of empty values. Counts, sizes, durations and booleans refuse such a value. Most
// other keys take it for "not set", as the docker command does, so files may rely on that.

// gap says whether a variable in a value was empty.
type gap uint8

const (
	noGap     gap = iota
	knownGap      // the variable has an empty default, or a warning says that it is not set
	silentGap     // the variable is set, and empty
)

const scheduleKey = "services.x-warden.schedule"

// harmOfEmpty says what an empty value does where it turns off a protection or loses data. Its keys
// leave out the names of objects and the indexes of lists.
var harmOfEmpty = map[string]string{
	scheduleKey:                             "the service has no schedule, and runs at once",
	"services.x-warden.time_zone":           "the schedule is in UTC",
	"services.x-warden.seed":                "the job has no seed",
	"services.x-warden.makes":               "the job makes no secret",
	"services.user":                         "tasks run as the default user, which may be root",
	"services.healthcheck.test":             "this command checks nothing",
	"services.cpus":                         "tasks have no limit on CPU",
	"services.cap_drop":                     "it drops no capability",
	"services.volumes.source":               "the volume has no name, and its data is lost with each task",
	"services.volumes.volume.subpath":       "the whole volume is mounted",
	"services.deploy.mode":                  "the service is replicated, and is no job",
	"services.deploy.resources.limits":      "it limits nothing",
	"services.deploy.resources.limits.cpus": "tasks have no limit on CPU",
	"services.deploy.placement.constraints": "it excludes no node",
	dockerspec.ZoneLabel:                    "it names no zone",
	dockerspec.ZonesLabel:                   "it names no zone",
	"volumes.name":                          "the volume is named after its key, and may be a new one",
}

func isBlank(s string) bool { return strings.TrimSpace(s) == "" }

// warnOfEmpty reports the empty values in the merged tree n. path has the keys that lead to n, as
// harmOfEmpty writes them.
func (l *loader) warnOfEmpty(s *shape, n *node, path []string) {
	if s == nil || n == nil || l.stopped || s.verdict != nil && !(s.verdict.dockerOnly && l.compose) {
		return
	}
	if (n.gap != noGap || n.bare || n.scalar() && isBlank(n.text)) && l.judgeEmpty(n, strings.Join(path, ".")) {
		return
	}
	for key, v := range n.entries() {
		switch {
		case s.each != nil:
			l.warnOfEmpty(s.each, v, path)
		// The empty variables, labels and arguments of a program are its own business.
		case slices.Contains([]string{"environment", "labels", "command", "entrypoint"}, key) && !v.empty():
			for _, label := range []string{dockerspec.ZoneLabel, dockerspec.ZonesLabel} {
				if key == "labels" {
					l.warnOfEmpty(aText, v.get(label), []string{label})
				}
			}
		// An override file writes schedule: "" beside every, or to get an ordinary job.
		case key == "x-warden" && v.get("schedule") != nil && (v.get("every").period() != 0 ||
			v.get("schedule").gap == noGap && (hasRounds(n) || !n.get("deploy", "mode").empty())):
			v = v.clone()
			delete(v.keys, "schedule")
			fallthrough
		default:
			l.warnOfEmpty(s.keys[key], v, append(path, key))
		}
	}
	for i, item := range n.items {
		if i < 2 || n.name != "test" { // Further items of a health check are arguments.
			l.warnOfEmpty(s.each, item, path)
		}
	}
}

// judgeEmpty reports whether n is empty or lacks a part that matters. It warns of such a value,
// unless the value is harmless or plainly intended.
func (l *loader) judgeEmpty(n *node, key string) bool {
	text, harm := "is empty", harmOfEmpty[key]
	switch {
	case key == "services.user" && strings.HasPrefix(n.text, ":"):
		text = "names no user"
	case key == "services.ports" && n.gap != noGap && n.get("published") == nil:
		text = "names no published port, so the cluster chooses one"
	case key == "services.ports" && n.gap != noGap:
		text = "has an empty part, and the port is open on all addresses"
	case !isBlank(n.text) || len(n.items)+len(n.keys) > 0:
		return false
	}
	p := Problem{Position: n.at, Key: n.path(), Text: text, Hint: "give it a value, or remove the key", Warning: true}
	if n.gap != noGap {
		p.Text, p.Hint = n.shown()+" "+text, "set the variable; ${NAME:?} refuses an empty one"
	}
	// A written "" is the way to undo an x-warden key.
	undoes := n.gap == noGap && !n.bare && strings.Contains(key, "x-warden") && key != scheduleKey
	switch {
	case undoes:
	case harm != "":
		p.Text, p.Confirm = p.Text+", so "+harm, n.gap != noGap
		l.report(p)
	case n.gap == silentGap:
		p.Hint = "set the variable, or write ${NAME:-} if it may be empty"
		l.report(p)
	}
	return true
}
