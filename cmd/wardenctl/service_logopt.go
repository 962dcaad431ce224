package main

import (
	"errors"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// logChange holds the flags that change how much of a task's output is kept. A limit is nil if it
// was not given.
type logChange struct {
	driver    string
	fileBytes *int64
	files     *uint32
}

func (u *serviceChange) addLogs(flags *pflag.FlagSet) {
	flags.Var(&eachOf{kind: "KEY=VALUE", take: u.logs.takeOption}, "log-opt", "how much output of each task its node keeps: max-size=SIZE of a file (default about 5m), or max-file=N files (default 2) (repeatable)")
	flags.VarPF(&eachOf{kind: "driver", take: u.logs.takeDriver}, "log-driver", "", "").Hidden = true
}

// takeDriver accepts the drivers that keep logs in files on the node, as Warden does.
func (l *logChange) takeDriver(name string) error {
	if name != "" && name != "local" && name != "json-file" {
		return refusal{"log-driver", "nodes keep the output of tasks in files, like the drivers local and json-file, and have no other drivers",
			"forward the output of `wardenctl service logs --follow`, or keep less of it with --log-opt max-size=SIZE"}
	}
	l.driver = name
	return nil
}

func (l *logChange) takeOption(text string) error {
	switch key, value, _ := strings.Cut(text, "="); {
	case key == "max-size":
		// Docker's log drivers count in powers of 1000, unlike its memory limits.
		size, err := units.FromHumanSize(value)
		if err != nil {
			return errors.New(`want a size such as "200k" or "10m", or 0 for the default`)
		}
		l.fileBytes = &size
	case key == "max-file":
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			return errors.New("want a number of files, or 0 for the default")
		}
		l.files = new(uint32(n))
	case text == "compress=false", text == "mode=blocking": // Warden does so anyway.
	default:
		return refusal{"log-opt", "the only options are max-size and max-file, because nodes keep the output of tasks uncompressed and unchanged",
			"leave out the other options; `wardenctl service logs --details` shows the labels of tasks"}
	}
	return nil
}

// limitLogs applies the log flags to t. As in Docker, naming a driver drops the earlier options.
// Pure.
func (u *serviceChange) limitLogs(t *api.TaskSpec) {
	limits := t.GetLogs()
	if limits == nil || u.logs.driver != "" {
		limits = &api.LogLimits{}
	}
	if u.logs.fileBytes != nil {
		limits.FileBytes = *u.logs.fileBytes
	}
	if u.logs.files != nil {
		limits.Files = *u.logs.files
	}
	if t.Logs = limits; proto.Size(limits) == 0 {
		t.Logs = nil
	}
}
