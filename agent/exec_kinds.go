package agent

import (
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/executor"
)

// job serves a call of Exec.
type job func(*command) (executor.Exit, error)

// jobFor returns the job for a request about a running task: a copy, a list of processes, or a
// command. Errors: CodeUnsupported.
func jobFor(start *api.ExecStart, t executor.Task) (job, error) {
	switch {
	case start.GetTop():
		if lister, able := t.(executor.ProcessLister); able {
			return func(c *command) (executor.Exit, error) { return executor.Exit{}, c.top(lister) }, nil
		}
	case start.GetCopy() != nil:
		if copier, able := t.(executor.Copier); able {
			return func(c *command) (executor.Exit, error) { return executor.Exit{}, c.copy(copier, start.Copy) }, nil
		}
	default:
		if execer, able := t.(executor.Execer); able {
			return func(c *command) (executor.Exit, error) { return execer.Exec(c.ctx, c.Command) }, nil
		}
		return nil, warden.Errorf(warden.CodeUnsupported, "", "the node's executor cannot run commands in tasks")
	}
	return nil, warden.Errorf(warden.CodeUnsupported, "", "the node's executor does not support %s", start.Word())
}

// top writes the task's processes as the output.
func (c *command) top(lister executor.ProcessLister) error {
	processes, omitted, err := lister.Processes(api.ProcessesMax)
	if err != nil {
		return err
	}
	list := &api.ProcessList{Omitted: uint32(omitted)}
	for _, p := range processes {
		list.Processes = append(list.Processes, &api.Process{Pid: p.PID, ParentPid: p.ParentPID, Uid: p.UID,
			AgeNs: int64(p.Age), CpuNanos: int64(p.CPU), Terminal: p.Terminal, Command: p.Command})
	}
	encoded, err := proto.Marshal(list)
	if err == nil {
		_, err = c.Stdout.Write(encoded)
	}
	return err
}

// copy unpacks the input into the task, or writes the task's files as the output.
func (c *command) copy(copier executor.Copier, asked *api.FileCopy) error {
	files := executor.Copy{Path: asked.Path, ReplaceKind: asked.ReplaceKind, To: c.Stdout, StatOnly: asked.Direction == api.FileCopy_STAT}
	if asked.Direction == api.FileCopy_IN {
		files.From = c.stdin
	}
	return copier.Copy(c.ctx, files)
}
