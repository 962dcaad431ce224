package dockerapi

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	engine "github.com/moby/moby/api/types/container"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// processListMax bounds the bytes of a node's list of processes. An honest node sends half of it.
const processListMax = 2 << 20

// containerTop lists the processes of a container with the columns of `ps -ef`. No ps runs, so
// other options are refused.
func containerTop(r *request) error {
	c, err := r.container()
	if err != nil {
		return err
	}
	if options := r.query("ps_args"); options != "" && options != "-ef" {
		return dockerError(http.StatusBadRequest, "the options '%s' are not supported, because Warden runs no ps; "+
			"leave them out, or use `docker exec NAME ps`", warden.Clip(options))
	}
	output, err := r.openTask(c, r.Control.Top, &api.ExecStart{})
	if err != nil {
		return err
	}
	defer output.Close()
	encoded, err := io.ReadAll(io.LimitReader(output, processListMax+1))
	if err != nil {
		return err
	}
	var list api.ProcessList
	if len(encoded) > processListMax || proto.Unmarshal(encoded, &list) != nil || len(list.Processes) > api.ProcessesMax {
		return dockerError(http.StatusInternalServerError, "the node of container %s has sent a malformed list of processes", c.name())
	}
	return r.reply(http.StatusOK, formatTop(&list, time.Now().UTC()))
}

func formatTop(list *api.ProcessList, now time.Time) engine.TopResponse {
	top := engine.TopResponse{Titles: []string{"UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"}, Processes: [][]string{}}
	for _, p := range list.GetProcesses() {
		age, used, layout, terminal := time.Duration(p.AgeNs), time.Duration(p.CpuNanos), "15:04", "?"
		if age >= 24*time.Hour {
			layout = "Jan02"
		}
		if p.Terminal != "" {
			terminal = cell(p.Terminal)
		}
		top.Processes = append(top.Processes, []string{fmt.Sprint(p.Uid), fmt.Sprint(p.Pid), fmt.Sprint(p.ParentPid),
			fmt.Sprint(int64(min(used/max(age/100, 1), 99))), now.Add(-age).Format(layout), terminal,
			fmt.Sprintf("%02d:%02d:%02d", used/time.Hour, used/time.Minute%60, used/time.Second%60), cell(p.Command)})
	}
	if n := list.GetOmitted(); n > 0 {
		top.Processes = append(top.Processes, []string{"-", "-", "-", "-", "-", "-", "-", fmt.Sprintf("(%d more processes)", n)})
	}
	return top
}

// cell returns a text that cannot steer a terminal, or pose as another row.
func cell(text string) string { return dockerspec.PlainText(strings.ReplaceAll(text, "\n", " ")) }
