package services

import (
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/dockerspec"
)

// logChange holds the flags that change how much of a task's output is kept.
type logChange struct {
	driver  string
	options [][2]string // keys and values
}

func (u *serviceChange) addLogs(flags *pflag.FlagSet) {
	flags.Var(&opt.EachOf{Kind: "KEY=VALUE", Take: u.logs.takeOption}, "log-opt",
		"how much output of each task its node keeps: max-size=SIZE of a file (default about 5m), or max-file=N files (default 2) (repeatable)")
	flags.VarPF(&opt.EachOf{Kind: "driver", Take: u.logs.takeDriver}, "log-driver", "", "").Hidden = true
}

// takeDriver accepts the drivers that keep logs in files on the node, as Warden does.
func (l *logChange) takeDriver(name string) error {
	if !dockerspec.IsLogDriver(name) {
		return opt.Refuse("log-driver", dockerspec.WhyNoLogDriver,
			"forward the output of `wardenctl service logs --follow`, or keep less of it with --log-opt max-size=SIZE")
	}
	l.driver = name
	return nil
}

func (l *logChange) takeOption(text string) error {
	key, value, _ := strings.Cut(text, "=")
	known, err := dockerspec.SetLogOption(&api.LogLimits{}, key, value)
	if !known {
		return opt.Refuse("log-opt", dockerspec.WhyNoLogOption,
			"leave out the other options; `wardenctl service logs --details` shows the labels of tasks")
	}
	l.options = append(l.options, [2]string{key, value})
	return err
}

// limitLogs applies the log flags to t. As in Docker, naming a driver drops the earlier options.
// Pure.
func (u *serviceChange) limitLogs(t *api.TaskSpec) {
	limits := t.GetLogs()
	if limits == nil || u.logs.driver != "" {
		limits = &api.LogLimits{}
	}
	for _, option := range u.logs.options {
		_, _ = dockerspec.SetLogOption(limits, option[0], option[1]) // checked before
	}
	if t.Logs = limits; proto.Size(limits) == 0 {
		t.Logs = nil
	}
}
