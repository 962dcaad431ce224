package zones

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

// execFlag declares a zone's flag --exec, which sets forbidden only if it is given.
func execFlag(flags *pflag.FlagSet, forbidden **bool) {
	switchFlag(flags, forbidden, "exec", "allow|forbid", "forbid",
		"whether operators can run commands in tasks, and so read the tasks' secrets (a new zone allows it)")
}

const secretEnvHelp = "whether tasks can get secrets as environment variables"

const lostVolumeHelp = `

--lost-volume says what a task does if its volume is gone, for example because the volume's node was removed. With empty, the task
starts with an empty volume. With wait, the task waits until the data is back, or until you run "wardenctl service accept-empty".
"wardenctl status" reports both.`

func lostVolumeFlag(flags *pflag.FlagSet, wait **bool, more string) {
	help := "whether a task whose volume is lost starts with an empty one, or waits" + more
	switchFlag(flags, wait, "lost-volume", "empty|wait", "wait", help)
}

const (
	hostSysHelp         = "whether a task can mount its node's /sys read-only at /sys"
	propagationHelp     = "whether a bind mount can have the propagation rslave, and so receive what the node mounts later"
	hostMountsFlagsText = "--host-sys or --mount-propagation"
)

const shareServerHelp = "allow tasks to mount the NFS and CIFS shares of `SERVER`, a host name or an IP address"

// newZoneFlags are the flags that create and guard have in common.
func newZoneFlags(flags *pflag.FlagSet, forbid *bool, ports *[]*api.HostPort, policy *api.TaskPolicy) {
	opt.Var(flags, forbid, "host-network", "allow|forbid", "whether tasks can use the host network (default allow)",
		either("allow|forbid", "forbid"))
	flags.Var(hostPorts(ports), "host-port", "let each task call this port of its own node, such as 53/udp (repeatable)")
	taskPolicyFlags(flags, &policy.Confinement, &policy.CapabilityAdd, &policy.CapabilityDrop)
	opt.Var(flags, &policy.SetuidAllowed, "setuid", "allow|forbid", "whether set-uid programs such as sudo work (default forbid)",
		either("allow|forbid", "allow"))
	opt.Var(flags, &policy.SecretEnvForbidden, "secret-env", "allow|forbid", secretEnvHelp+" (default allow)", either("allow|forbid", "forbid"))
	flags.StringArrayVar(&policy.BindMounts, "bind-mount", nil,
		"allow tasks to mount `PATH` of their nodes, and all below it (repeatable; default none)")
	opt.Var(flags, &policy.HostSysAllowed, "host-sys", "allow|forbid", hostSysHelp+" (default forbid)", either("allow|forbid", "allow"))
	opt.Var(flags, &policy.PropagationAllowed, "mount-propagation", "allow|forbid", propagationHelp+" (default forbid)",
		either("allow|forbid", "allow"))
	newLogFlags(flags, policy)
	newEgressFlags(flags, policy)
	flags.StringSliceVar(&policy.ShareServers, "share-server", nil, shareServerHelp+" (repeatable; default none)")
	flags.StringArrayVar(&policy.Images, "image", nil,
		"allow only `IMAGE` and others that are named so: a repository, REGISTRY/FOLDER/*, a digest, or host (repeatable; default any)")
	flags.StringSliceVar(&policy.IdentityDns, "identity-dns", nil,
		"allow services to add the DNS name `NAME` to their certificates; "+
			"'*.example.org' allows all names below example.org (repeatable; default none)")
}

// taskPolicyFlags are the flags that create and update have in common.
func taskPolicyFlags(flags *pflag.FlagSet, confinement *api.Confinement, add, drop *[]string) {
	opt.Var(flags, confinement, "confinement", "ordinary|strict", "the least confinement of tasks (default ordinary)", opt.ParseConfinement)
	flags.StringArrayVar(add, "cap-add", nil, "allow tasks to have `CAPABILITY`, such as NET_ADMIN, or ALL (repeatable)")
	flags.StringArrayVar(drop, "cap-drop", nil, "forbid tasks to have `CAPABILITY`, or ALL (repeatable)")
}

func audienceFlag(flags *pflag.FlagSet, audiences *[]string, name string) {
	flags.StringArrayVar(audiences, name, nil,
		"allow services to get tokens for `AUDIENCE`, such as sts.amazonaws.com (repeatable; a new zone allows none)")
}

func offlineFlag(flags *pflag.FlagSet, limit *time.Duration) {
	opt.Var(flags, limit, "offline-limit", "duration",
		"stop the tasks of a node that has heard no manager for this long, such as 12h; 0 for no limit", opt.ZeroOr(opt.ParseDuration))
}

const offlineHelp = `

--offline-limit is for hosts that may be stolen, or taken off the network by an intruder. A node of the zone that has heard no
manager for this long stops its tasks and wipes their secrets. It takes tasks again when it is back. If all managers are down or
locked for longer than this, the tasks of the zone stop on all its nodes. Choose a longer time than you may need to notice this and
to restore and unlock the managers. By default, there is no limit.`

const taskPolicyHelp = `

--confinement, --cap-add, --cap-drop and the flags for images say what may run in the zone. By default, it allows ordinary
confinement with its standard capabilities, and any image. With --confinement strict, tasks have only the capabilities that
--cap-add allows. An image is allowed by its repository (nginx is docker.io/library/nginx), by all repositories below a folder
(registry.example/shop/*) or by its digest (sha256:…). The word host allows programs of the nodes. A tag allows nothing, because
it can be moved to another image.

--setuid allow lets set-uid programs such as sudo gain their privileges inside tasks with ordinary confinement. It never applies to
strict tasks or to programs of the nodes. A change applies to tasks that start afterwards.

Tasks can mount paths of their nodes only if the zone allows them. Links on a node never lead a task out of these paths. What would
give a task the rights of its node, Warden's own state folder and socket and the Docker Engine's socket, is not a part of other
paths: it must be allowed by itself.`

const hostNetworkHelp = `--host-network forbid keeps tasks off the host network, which is the network of their node. All other
tasks cannot connect to programs on the nodes, except at the host ports that the zone opens. A task reaches such a port only on its
own node, and does so even if all its networks are internal. "wardenctl service create --host NAME:host-gateway" gives tasks a name
for their node.`

// hostPorts returns a repeatable flag PORT[/PROTOCOL] that appends to ports.
func hostPorts(ports *[]*api.HostPort) pflag.Value {
	return &opt.EachOf{Kind: "port", Take: func(text string) error {
		port, err := opt.ParseHostPort(text)
		if err == nil {
			*ports = append(*ports, port)
		}
		return err
	}}
}

const readAPIHelp = `

--docker-api read-only is for proxies and monitoring. A task that mounts /var/run/docker.sock or /run/docker.sock then gets a
read-only Docker API in that place, on any node. The API shows the services, tasks, nodes and networks of the zone with their
labels, but no environment, commands or configs. A zone that allows the socket's path as a bind mount still gives its tasks the
engine's own socket.`

func readAPIFlag(flags *pflag.FlagSet, on **bool) {
	switchFlag(flags, on, "docker-api", "read-only|off", "read-only",
		"whether a mount of /var/run/docker.sock gives a task a read-only API of the zone (off in a new zone)")
}

// either returns a parser for one of two words, such as "allow|forbid". The parser returns true for
// trueWord.
func either(words, trueWord string) func(string) (bool, error) {
	return func(s string) (bool, error) {
		if a, b, _ := strings.Cut(words, "|"); s != a && s != b {
			return false, errors.New("want " + a + " or " + b)
		}
		return s == trueWord, nil
	}
}

// switchFlag declares a flag that takes one of two words, and stores whether the word was trueWord.
// *value stays nil unless the flag is given.
func switchFlag(flags *pflag.FlagSet, value **bool, name, words, trueWord, help string) {
	opt.Var(flags, value, name, words, help, func(s string) (*bool, error) {
		on, err := either(words, trueWord)(s)
		return &on, err
	})
}
