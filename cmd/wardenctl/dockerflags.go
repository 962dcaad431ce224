package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/dockerspec"
	"warden/dockerview"
	"warden/internal/typed"
)

// dockerFlag is a flag of Docker that has no counterpart in Warden. The values in takes ask for
// what Warden does anyway, and are accepted. Any other value is refused.
type dockerFlag struct {
	name, short  string
	takes        []string
	reason, hint string
}

const leaveOut = "leave out the flag"

var (
	dockerServiceFlags = []dockerFlag{
		{"credential-spec", "", nil, dockerspec.WhyNoCredentialSpec, "pass credentials with --secret"},
		{"isolation", "", []string{"", "default"}, dockerspec.WhyNoIsolation, "choose how tasks are isolated with --confinement"},
		{"memory-swap", "", []string{"0"}, dockerspec.WhyNoSwap, "set --limit-memory to all the memory that a task needs"},
		{"memory-swappiness", "", []string{"-1"}, dockerspec.WhyNoSwappiness, "set vm.swappiness on the nodes, or leave out the flag"},
		{"oom-score-adj", "", []string{"0"}, dockerspec.WhyNoOOMScore,
			"protect tasks from each other with --limit-memory and --reserve-memory"},
	}
	dockerClusterFlags = []dockerFlag{
		{"external-ca", "", nil, "managers sign the certificates of nodes themselves, and call no signing server",
			"keep the root key in an HSM with --root-kms, or put the cluster under your own CA: see `wardenctl swarm ca --help`"},
		{"max-snapshots", "", nil, "managers decide which snapshots they keep, so that none outlives the rotation of its key",
			leaveOut + "; for a backup, run `wardenctl backup create FILE`"},
		{"snapshot-interval", "", nil, "managers take snapshots at a fixed interval, which bounds the time of a restart", leaveOut},
		{"task-history-limit", "", []string{strconv.Itoa(warden.TaskHistoryPerSlot)},
			fmt.Sprintf("the cluster always keeps the last %d ended tasks of each slot", warden.TaskHistoryPerSlot), leaveOut},
	}
	dockerDataPathFlag = dockerFlag{"data-path-addr", "", []string{""}, "the tunnels between nodes use the addresses that managers see",
		"choose the network with --advertise-addr; `wardenctl node update --address-add` gives a node an address to fall back on"}
)

// dockerFlags lists those flags for each command. docs/reference/docker-options.md explains them to
// users.
var dockerFlags = map[string][]dockerFlag{
	"service create": dockerServiceFlags,
	"service update": dockerServiceFlags,
	"secret create": {
		{"driver", "d", []string{""}, "managers store all secrets themselves, and load no plugins",
			"pipe the value from your secret store into `wardenctl secret create NAME -`"},
	},
	"network create": {
		{"driver", "d", []string{dockerview.NetworkDriver}, "all networks use the driver overlay",
			leaveOut + "; for the network of the node, use `wardenctl service create --network host`"},
		{"scope", "", []string{dockerview.NetworkScope}, "all networks have the scope swarm", leaveOut},
		{"ingress", "", []string{"false"}, "published ports need no network", "publish ports with `wardenctl service create --publish`"},
		{"ipv4", "", []string{"true"}, "tasks have IPv4 addresses", leaveOut},
		{"gateway", "", nil, "the node of a task is its gateway", leaveOut},
		{"ip-range", "", nil, "tasks get their addresses from their node",
			"choose the addresses of all tasks with `wardenctl swarm init --default-addr-pool`"},
		{"aux-address", "", nil, "tasks get their addresses from their node",
			"keep addresses that others use out of --subnet and the cluster's address pools"},
		{"ipam-driver", "", []string{"default"}, "the managers give out all addresses", "choose the range of the virtual IPs with --subnet"},
		{"ipam-opt", "", nil, "the managers give out all addresses", "choose the range of the virtual IPs with --subnet"},
		{"config-only", "", []string{"false"}, "networks cannot share a configuration", "give each network its own flags"},
		{"config-from", "", nil, "networks cannot share a configuration", "give each network its own flags"},
	},
	"volume create": {
		{"driver", "d", []string{api.VolumeDriver}, "all volumes have the driver local", leaveOut},
		{"opt", "o", nil, "volumes have no options",
			"mount a file system on the node, and use it with `wardenctl service create --mount type=bind`"},
		{"scope", "", []string{"single"}, "each volume is of one node", leaveOut},
	},
	"swarm init": append([]dockerFlag{dockerDataPathFlag,
		{"force-new-cluster", "", []string{"false"},
			"a cluster is recovered while its daemon is stopped, so that no other manager still uses the state",
			"start or unlock the missing managers. If they are gone for good, stop the daemons of all managers, " +
				"and run `warden recover` on the one with the newest state, which loses the changes that it lacks"},
	}, dockerClusterFlags...),
	"swarm join":   {dockerDataPathFlag},
	"swarm update": dockerClusterFlags,
}

// addDockerFlags declares dockerFlags on their commands, and hides them from the help.
func addDockerFlags(root *cobra.Command) {
	for path, flags := range dockerFlags {
		cmd, _, _ := root.Find(strings.Fields(path))
		if cmd == root { // The tree has only another noun.
			continue
		}
		for _, f := range flags {
			flag := cmd.Flags().VarPF(f, f.name, f.short, "")
			if flag.Hidden = true; f.isSwitch() {
				flag.NoOptDefVal = "true"
			}
		}
	}
}

// isSwitch reports whether the flag can be given without a value.
func (f dockerFlag) isSwitch() bool {
	return slices.Contains(f.takes, "true") || slices.Contains(f.takes, "false")
}

// String returns nothing: the flag has no default.
func (dockerFlag) String() string { return "" }

// Type returns the word for the help, which does not show the flag.
func (dockerFlag) Type() string { return "value" }

// Set refuses any value that is not in f.takes.
func (f dockerFlag) Set(text string) error {
	if on, err := typed.Bool(text); err == nil && f.isSwitch() {
		text = strconv.FormatBool(on)
	}
	if slices.Contains(f.takes, text) {
		return nil
	}
	return opt.Refuse(f.name, f.reason, f.hint)
}
