package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden/internal/emptyflag"
	"warden/remote"
)

// Every flag with an empty value gets a warning, unless plainlyEmpty lists it. In the tables, a key
// is a flag, or a command and a flag, which takes precedence.

// plainlyEmpty has the flags whose empty value is documented or changes only the output.
var plainlyEmpty = []string{"--format", "--args", "--entrypoint"}

// clearedByEmpty has the flags whose empty value is the documented way to remove a setting. The
// command prints the effect, and does not ask.
var clearedByEmpty = map[string]string{
	"service update --schedule": "the job has no schedule from now on",
	"service update --seed":     "the job has no seed from now on",
	"--health-cmd":              "at most the image's health check applies",
	"--reload-cmd":              "the service has no reload command",
}

// harmOfEmpty says what an empty value does where it turns off a protection, widens a right, or
// aims the command at something else. At a terminal, the command asks first.
var harmOfEmpty = map[string]string{
	"--host":      "the command may reach another cluster than you mean",
	"--context":   "the command may reach another cluster than you mean",
	"--propose":   "the change is made at once, and not proposed",
	"--schedule":  "the service has no cron schedule, and may run again and again",
	"--time-zone": "the schedule is in UTC",
	"--user":      "tasks run as the default user, which may be root",
	"--makes":     "it names no secret to make",
	"--zone":      "the command may apply to other zones than you mean",

	"source= of --mount": "a volume has no name, and its data is lost with each task",
	"src= of --mount":    "a volume has no name, and its data is lost with each task",

	"identity company csr --dns":   "the request may be for the previous domains",
	"swarm join-token --cidr":      "the token may work from any address",
	"swarm join-token --node-name": "the token works for any host name",
	"volume rm --node":             "the volume is removed from whichever node has it",
}

// CheckEmpty warns of the empty flags among args, and of an empty variable that should have named
// the cluster. Errors: those of Confirm.
func (c *Run) CheckEmpty(cmd *cobra.Command, args []string) error {
	command, ask := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" "), false
	for _, e := range emptyflag.Find(cmd, args, "mount", "publish", "secret", "config", "network", "filter", "log-opt", "identity-files") {
		key := strings.TrimSuffix(e.String(), "-add")
		in := func(table map[string]string) string { return cmp.Or(table[command+" "+key], table[key]) }
		switch cleared, harm := in(clearedByEmpty), in(harmOfEmpty); {
		case slices.Contains(plainlyEmpty, key):
		case cleared != "":
			c.Note("%s is empty, so %s", e, cleared)
		case harm != "":
			c.Warn("%s is empty, so %s", e, harm)
			ask = true
		default:
			c.Warn("%s is empty; check the variable that it comes from, or leave it out", e)
		}
	}
	if ask {
		return c.Confirm(cmd.Context(), "Go on with the empty value?")
	}
	return nil
}

// warnOfEmptyTarget warns if a command goes to the saved context only because a variable is empty.
// A script that empties both variables asks for that context.
func (c *Run) warnOfEmptyTarget(current string) {
	_, host := os.LookupEnv("WARDEN_HOST")
	_, context := os.LookupEnv("WARDEN_CONTEXT")
	if host == context || current == remote.Default || c.warnedOfTarget {
		return
	}
	name := "WARDEN_CONTEXT"
	if host {
		name = "WARDEN_HOST"
	}
	c.warnedOfTarget = true
	c.Warn("%s is empty, so the command uses the current context, %s", name, current)
}
