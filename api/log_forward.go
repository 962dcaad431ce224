package api

import (
	"cmp"
	"slices"

	"warden"
	"warden/internal/placing/zonehint"
	"warden/internal/shellword"
	"warden/taskspec"
)

// LogTroublesMax is the maximum length of NodeDescription.LogTroubles.
const LogTroublesMax = 16

// Check refuses malformed settings. nil is valid. Errors: CodeInvalid, CodeTooLarge.
func (l *LogForward) Check() error {
	if l == nil {
		return nil
	}
	_, err := taskspec.ParseLogFacility(l.Facility)
	return cmp.Or(taskspec.CheckLogDestinations(l.Destination), taskspec.CheckLogTag(l.Tag), err)
}

// Driver returns the name of Docker's log driver for the destination, or "" if l is nil.
func (l *LogForward) Driver() string {
	switch {
	case l == nil:
		return ""
	case l.Destination == taskspec.Journald:
		return "journald"
	}
	return "syslog"
}

// Options returns the settings as options of Docker's log driver. The map is never nil.
func (l *LogForward) Options() map[string]string {
	options := map[string]string{}
	if l.Driver() == "syslog" {
		options["syslog-address"] = l.Destination
	}
	if l.GetFacility() != "" {
		options["syslog-facility"] = l.Facility
	}
	if l.GetTag() != "" {
		options["tag"] = l.Tag
	}
	return options
}

// LineFeedsOption names the destinations with line feeds in the refusals of older rules.
const LineFeedsOption = "+lf in a destination of logs"

// HasLogDestinations reports whether the policy names a destination of logs.
func (p *TaskPolicy) HasLogDestinations() bool {
	return p.GetLogForward() != "" || len(p.GetLogDestinations()) > 0
}

// UsesLineFeeds reports whether the policy has a destination that needs warden.NewOptionsVersion.
func (p *TaskPolicy) UsesLineFeeds() bool {
	all := append([]string{p.GetLogForward()}, p.GetLogDestinations()...)
	for _, s := range p.GetProtectedServices() {
		all = append(all, s.GetLogDestinations()...)
	}
	return slices.ContainsFunc(all, taskspec.UsesLineFeeds)
}

// AllowsLogDestination reports whether the zone's tasks may forward their output to a destination.
func (p *TaskPolicy) AllowsLogDestination(destination string) bool {
	return destination != "" && (destination == p.GetLogForward() || slices.Contains(p.GetLogDestinations(), destination))
}

// CheckLogDestinations refuses malformed destinations. Errors: CodeInvalid, CodeTooLarge.
func (p *TaskPolicy) CheckLogDestinations() error {
	if err := taskspec.CheckLogDestinations(p.GetLogDestinations()...); err != nil || p.GetLogForward() == "" {
		return err
	}
	return taskspec.CheckLogDestinations(p.GetLogForward())
}

// checkLogForward refuses a destination of logs that the zone does not allow. A service may keep
// the destination of had, its current spec.
func (p *TaskPolicy) checkLogForward(spec, had *TaskSpec) error {
	l, zone := spec.GetLogForward(), spec.GetZone()
	if err := l.Check(); err != nil || l == nil {
		return err
	}
	if p.AllowsLogDestination(l.Destination) || had.GetZone() == zone && had.GetLogForward().GetDestination() == l.Destination {
		return nil
	}
	err := warden.Errorf(warden.CodeWrongZone, "", "zone %q does not allow tasks to send their logs to %s", zone, l.Destination)
	if allowed := taskspec.WithLineFeeds(l.Destination); p.AllowsLogDestination(allowed) {
		return warden.Hint(err, "the zone allows this receiver with line feeds: write syslog-address="+allowed)
	}
	return zonehint.Hint(err,
		zonehint.Offer{Lead: "an admin can allow it", Flags: "--log-destination-add " + shellword.Quote(l.Destination), Zone: zone})
}

// changeLogs applies the request's changes of log destinations to p, in place.
func (p *TaskPolicy) changeLogs(r *UpdateZoneRequest) (err error) {
	before := p.LogForward
	if r.LogForward != nil {
		p.LogForward = ""
	}
	if r.GetLogForward() != "" {
		if p.LogForward, err = taskspec.ParseLogDestination(r.GetLogForward()); err != nil {
			return err
		}
	}
	for _, text := range r.GetLogDestinationsRemove() {
		gone, err := taskspec.ParseLogDestination(text)
		if err != nil {
			return err
		}
		if gone == before && gone == p.LogForward {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the zone still forwards the output of all tasks to %s", gone),
				"to stop that too, add --log-forward none")
		}
		p.LogDestinations = slices.DeleteFunc(p.LogDestinations, func(have string) bool { return have == gone })
	}
	for _, text := range r.GetLogDestinationsAdd() {
		added, err := taskspec.ParseLogDestination(text)
		if err != nil {
			return err
		}
		p.LogDestinations = append(p.LogDestinations, added)
	}
	slices.Sort(p.LogDestinations)
	p.LogDestinations = slices.Compact(p.LogDestinations)
	return p.CheckLogDestinations()
}
