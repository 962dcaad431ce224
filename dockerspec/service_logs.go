package dockerspec

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/internal/typed"
)

// IsLogDriver reports whether Docker's log driver of this name keeps logs as Warden does, in files
// on the node. The empty name stands for the default driver.
func IsLogDriver(name string) bool { return name == "" || name == "local" || name == "json-file" }

// SetLogOption applies an option of Docker's log drivers to limits. known is false for an option
// that Warden does not implement. The error does not quote the value.
func SetLogOption(limits *api.LogLimits, key, value string) (known bool, err error) {
	switch key {
	case "max-size":
		size, err := typed.LogSize(value)
		if err != nil {
			return true, errors.New(`want a size such as "200k" or "10m", or 0 for the default`)
		}
		limits.FileBytes = size
	case "max-file":
		n, err := typed.Count[uint32](value)
		if err != nil {
			return true, errors.New("want a number of files, or 0 for the default")
		}
		limits.Files = n
	default:
		return key == "compress" && value == "false" || key == "mode" && value == "blocking", nil
	}
	return true, nil
}

// idleLogOptions lists the options of the drivers local and json-file that have no effect in
// Warden. They do not change what a task does, and their values are not secret.
var idleLogOptions = []string{"compress", "env", "env-regex", "labels", "labels-regex", "max-buffer-size", "mode", "tag"}

// logOptionMax bounds the value of a log option, in bytes.
const logOptionMax = 512

func (p *serviceParser) logDriver(d *swarm.Driver) {
	if d == nil {
		return
	}
	if forward := ForwardingDriver(d.Name); forward != nil {
		p.forwardLogs(d, forward)
		return
	}
	if !IsLogDriver(d.Name) {
		p.refuse(logDriverPath+".Name", "there is no log driver "+quote(d.Name)+": "+WhyNoLogDriver,
			"use the driver journald or syslog, and let your collector read from there")
		return
	}
	p.store(logDriverPath+".Name", d.Name)
	if !p.fits(logOptionsPath, len(d.Options), listMax) {
		return
	}
	limits := &api.LogLimits{}
	for _, key := range slices.Sorted(maps.Keys(d.Options)) {
		at, value := keyed(logOptionsPath, key), d.Options[key]
		known, err := SetLogOption(limits, key, value)
		switch {
		case !known && !slices.Contains(idleLogOptions, key):
			p.refuse(at, WhyNoLogOption, "leave it out")
		case p.report(at, err) && p.report(at, warden.CheckText("the value", value, logOptionMax)):
			if p.store(at, value); !known {
				p.warn(at, "the option has no effect: nodes keep the output of tasks uncompressed and unchanged", "leave it out")
			}
		}
	}
	p.limitLogs(limits)
}

func (p *serviceParser) limitLogs(limits *api.LogLimits) {
	if limits.FileBytes != 0 || limits.Files != 0 {
		p.task.Logs = limits
		p.check(logOptionsPath, &api.TaskSpec{Logs: limits})
	}
}

// logDriver shows a limit in the client's own spelling while that spelling has the limit's value.
func (f serviceFormat) logDriver(limits *api.LogLimits, forward *api.LogForward) *swarm.Driver {
	if limits == nil && forward == nil && len(f.stored) == 0 {
		return nil
	}
	options := map[string]string{}
	for _, key := range idleLogOptions {
		if value := f.stored[logOptionsPath+"."+key]; value != "" {
			options[key] = value
		}
	}
	if forward != nil {
		options = f.forwardOptions(forward)
	}
	for key, n := range map[string]int64{"max-size": limits.GetFileBytes(), "max-file": int64(limits.GetFiles())} {
		var said api.LogLimits
		text := f.stored[logOptionsPath+"."+key]
		if _, err := SetLogOption(&said, key, text); err == nil && said.FileBytes+int64(said.Files) == n {
			options[key] = text
		} else if n != 0 {
			options[key] = strconv.FormatInt(n, 10)
		}
	}
	d := &swarm.Driver{Name: cmp.Or(forward.Driver(), f.stored[logDriverPath+".Name"])}
	if len(options) > 0 {
		d.Options = options
	} else if d.Name == "" {
		return nil
	}
	return d
}
