// Package redact makes the copies of records that an operator gets who may not read everything in
// them. Package state decides who gets which copy. No function modifies its argument.
package redact

import (
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
)

const (
	// Value replaces a value that the operator may not read.
	Value = "(hidden)"
	// Details replaces a text that may quote the output or the settings of a task.
	Details = "the details need the role deployer"
)

// Failure says what went wrong with a task, from those fields of its status that hold no text.
func Failure(st *api.TaskStatus) string {
	switch {
	case st.GetHealth() == api.Health_HEALTH_UNHEALTHY:
		return "the task is unhealthy"
	case st.GetExitCode() != 0:
		return fmt.Sprintf("exit code %d", st.GetExitCode())
	}
	return "the node reported an error"
}

// Status hides the errors of a task, and the command that its image supplies.
func Status(t *api.Task) *api.Task {
	st := t.GetStatus()
	pullFailed := st.GetPull().GetError() != ""
	if st.GetError() == "" && len(st.GetImageCommand()) == 0 && !pullFailed {
		return t
	}
	t = api.Shallow(t)
	t.Status = api.Shallow(st)
	t.Status.ImageCommand = hideAfter(0, st.ImageCommand)
	if st.Error != "" {
		t.Status.Error = Failure(st) + "; " + Details
	}
	if pullFailed {
		t.Status.Pull = &api.PullResult{UpdateIndex: st.Pull.UpdateIndex, Error: Details}
	}
	return t
}

// Output hides the output of a task's reload command.
func Output(t *api.Task) *api.Task {
	if t.GetStatus().GetReloading().GetCommandOutput() == "" {
		return t
	}
	t = api.Shallow(t)
	t.Status = api.Clone(t.Status)
	t.Status.Reloading.CommandOutput = Value
	return t
}

// Cluster returns what an operator who sees only some zones may read of the cluster.
func Cluster(c *api.Cluster) *api.Cluster {
	out := &api.Cluster{}
	for f, v := range c.ProtoReflect().Range {
		if fieldrule.Is(f, fieldrule.Private) {
			out.ProtoReflect().Set(f, v)
		}
	}
	if c.Restore != nil {
		out.Restore = &api.Restore{Held: c.Restore.Held, Exported: c.Restore.Exported}
	}
	return out
}

// Task hides the values of the environment and the command lines, because passwords are often
// passed as arguments. The names of the variables stay.
func Task(spec *api.TaskSpec) *api.TaskSpec {
	out := api.Shallow(spec)
	out.Command, out.Env = hideAfter(0, spec.Command), nil
	// The first word is the form of the command.
	out.ReloadCommand = hideAfter(1, spec.ReloadCommand)
	for _, variable := range spec.Env {
		name, _, _ := strings.Cut(variable, "=")
		out.Env = append(out.Env, name+"="+Value)
	}
	if c := spec.Container; c != nil {
		out.Container = api.Shallow(c)
		out.Container.Entrypoint = hideAfter(0, c.Entrypoint)
	}
	if h := spec.Health; h != nil {
		out.Health = api.Shallow(h)
		out.Health.Test = hideAfter(1, h.Test) // The first word is the form of the test.
	}
	return out
}

// HiddenPart names a part of the spec that holds Value, or returns "".
func HiddenPart(spec *api.TaskSpec) string {
	for _, variable := range spec.GetEnv() {
		if name, value, _ := strings.Cut(variable, "="); value == Value {
			return "variable " + warden.Clip(name)
		}
	}
	switch {
	case slices.Contains(spec.GetCommand(), Value):
		return "the command"
	case slices.Contains(spec.GetContainer().GetEntrypoint(), Value):
		return "the entrypoint"
	case slices.Contains(spec.GetHealth().GetTest(), Value):
		return "the health check"
	case slices.Contains(spec.GetReloadCommand(), Value):
		return "the reload command"
	}
	return ""
}

// hideAfter keeps the first n words, and replaces all others with a single word.
func hideAfter(n int, words []string) []string {
	if len(words) <= n {
		return words
	}
	return append(words[:n:n], Value)
}
