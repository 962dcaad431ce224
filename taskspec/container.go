package taskspec

import (
	"net/netip"
	"path"
	"slices"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// Container describes a program's environment and privileges. An empty field takes its value from
// the image.
type Container struct {
	Confinement    string // ConfinementStrict or ConfinementOrdinary; "": strict
	ReadOnly       bool   // the root file system is read-only; always so if strict
	User           string // NAME or UID, optionally followed by :GROUP or :GID
	Groups         []string
	CapabilityAdd  []string // "NET_ADMIN"
	CapabilityDrop []string // "ALL" drops all that the confinement allows
	Hostname       string
	Workdir        string
	// Entrypoint replaces the image's entrypoint and default command. A single empty word means no
	// entrypoint.
	Entrypoint  []string
	TTY         bool
	StopSignal  string // "SIGQUIT"
	Sysctls     map[string]string
	Ulimits     []Ulimit
	DNSServers  []string // resolve the names that belong to no service
	DNSSearches []string
	DNSOptions  []string
	Hosts       []HostEntry

	Init string // InitAlways or InitNever; "" leaves the choice to the edition
	// Edition selects the defaults of the service; see api.TaskSpec.Edition.
	Edition uint32
	// NoNewPrivileges keeps Setuid false, whatever the zone allows.
	NoNewPrivileges bool
	// Setuid lets set-uid programs gain privileges. It is not part of a stored spec: the node sets
	// it if the task's zone allows such programs.
	Setuid bool
	// Stdin is StdinOpen or StdinOnce if attached clients can write to the program's input.
	Stdin string
}

// Choices of a program's standard input; see api.Stdin.
const (
	StdinOpen = "open"
	StdinOnce = "once"
)

// Choices of a task's process 1.
const (
	InitAlways = "always" // Warden's init, which starts the program
	InitNever  = "never"  // the program
)

// Ways to confine a program.
const (
	ConfinementStrict = "strict" // an unprivileged user and a read-only root file system
	// ConfinementOrdinary gives the task its own root user, who may switch to other users of the
	// image, and a writable root file system.
	ConfinementOrdinary = "ordinary"
)

// Ulimit is a limit of setrlimit(2), -1 for none.
type Ulimit struct {
	Name       string // "nofile"
	Soft, Hard int64
}

// HostEntry is a line of /etc/hosts.
type HostEntry struct{ Name, Address string }

// HostGateway is the address of a HostEntry that stands for the node of the task, as in Docker.
// On the host network, it stands for 127.0.0.1.
const HostGateway = "host-gateway"

// AddHost appends a host entry, unless the container has the most entries that Check allows.
func (c *Container) AddHost(h HostEntry) {
	if len(c.Hosts) < hostsMax {
		c.Hosts = append(slices.Clip(c.Hosts), h)
	}
}

// HostsOn returns the host entries with the given address of the node in place of HostGateway.
func (c Container) HostsOn(node string) []HostEntry {
	entries := slices.Clone(c.Hosts)
	for i := range entries {
		if entries[i].Address == HostGateway {
			entries[i].Address = node
		}
	}
	return entries
}

// NamesNode reports whether a host entry has the address HostGateway.
func (c Container) NamesNode() bool {
	return slices.ContainsFunc(c.Hosts, func(h HostEntry) bool { return h.Address == HostGateway })
}

// Default limits on the processes and threads of a task.
const (
	PidsStrict   = 512
	PidsOrdinary = 4096
)

// PidsLimit returns how many processes and threads the program may have.
func (p Program) PidsLimit() int64 {
	switch {
	case p.LimitPids > 0:
		return p.LimitPids
	case p.Container.IsStrict():
		return PidsStrict
	}
	return PidsOrdinary
}

// CommandLine returns what the task runs, given the entrypoint and the command of its image. As in
// Docker, an entrypoint of the spec replaces both, and a command replaces the command. An
// entrypoint of one empty word is none. Pure.
func (p Program) CommandLine(entrypoint, command []string) []string {
	own := p.Container.Entrypoint
	switch {
	case len(own) == 1 && own[0] == "":
		return slices.Clone(p.Command)
	case len(own) > 0:
		return slices.Concat(own, p.Command)
	case len(p.Command) > 0:
		command = p.Command
	}
	return slices.Concat(entrypoint, command)
}

// FromImage returns the words at the start of CommandLine that the image supplies. Pure.
func (p Program) FromImage(entrypoint, command []string) []string {
	if len(p.Container.Entrypoint) > 0 {
		return nil
	}
	words := p.CommandLine(entrypoint, command)
	return words[:len(words)-len(p.Command)]
}

// IsStrict reports whether the confinement is the strict one.
func (c Container) IsStrict() bool { return c.Confinement != ConfinementOrdinary }

// ordinaryCapabilities are the capabilities that an image needs to start as root, prepare its data
// and switch to its own user. NET_BIND_SERVICE grants nothing, because the task's network namespace
// has no privileged ports, but some entrypoints check for it.
var ordinaryCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP", "NET_BIND_SERVICE"}

// allCapabilities stands for each capability in a list of those to add or to drop.
const allCapabilities = "ALL"

// Capabilities returns the sorted upper bound of the capabilities of the program and its children.
// The set consists of those that the confinement allows, minus the dropped ones, plus the added
// ones. From the edition warden.PrivilegesVersion on, ordinary confinement includes SYS_CHROOT.
func (c Container) Capabilities() []string {
	var set []string
	if !c.IsStrict() && !slices.Contains(c.CapabilityDrop, allCapabilities) {
		set = append(make([]string, 0, len(ordinaryCapabilities)+1), ordinaryCapabilities...)
		if c.Edition >= warden.PrivilegesVersion {
			set = append(set, sysChroot)
		}
	}
	if slices.Contains(c.CapabilityAdd, allCapabilities) {
		set = slices.Clone(capabilities)
	}
	set = slices.DeleteFunc(set, func(name string) bool { return slices.Contains(c.CapabilityDrop, name) })
	for _, name := range c.CapabilityAdd {
		if name != allCapabilities {
			set = append(set, name)
		}
	}
	slices.Sort(set)
	return slices.Compact(set)
}

// namespaced lists the capabilities that are effective inside a task's user namespace, given that
// the host manages the network and that system calls are filtered.
var namespaced = []string{"CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID", "SETPCAP", "NET_BIND_SERVICE", "IPC_OWNER", "SETFCAP"}

// Bounds of a container.
const (
	wordMax    = 255  // bytes of a name, a user, a folder, an option
	valueMax   = 1024 // bytes of a sysctl's value
	groupsMax  = 64
	sysctlsMax = 128
	dnsMax     = 32 // servers, domains, options
	hostsMax   = 1024
	pidsMax    = 1 << 22 // the kernel's maximum
)

// checkContainer refuses settings that no executor of any version can run. checkAskedContainer and
// the executors check the names of capabilities, limits and signals.
func checkContainer(c Container, network string) error {
	if c.Confinement != "" && c.Confinement != ConfinementStrict && c.Confinement != ConfinementOrdinary {
		return invalid("the confinement is neither strict nor ordinary")
	}
	texts := []struct {
		what string
		all  []string
		most int
	}{
		{"the user", []string{c.User}, 1}, {"a group", c.Groups, groupsMax}, {"a capability", c.CapabilityAdd, len(capabilities) + 1},
		{"a capability", c.CapabilityDrop, len(capabilities) + 1}, {"the hostname", []string{c.Hostname}, 1}, {"the working directory", []string{c.Workdir}, 1},
		{"the stop signal", []string{c.StopSignal}, 1}, {"a DNS server", c.DNSServers, dnsMax}, {"a DNS search domain", c.DNSSearches, dnsMax},
		{"a DNS option", c.DNSOptions, dnsMax},
	}
	for _, t := range texts {
		if len(t.all) > t.most {
			return tooLarge("%s is one of %d; the limit is %d", t.what, len(t.all), t.most)
		}
		for _, s := range t.all {
			if err := warden.CheckText(t.what, s, wordMax); err != nil {
				return err
			}
		}
	}
	if err := checkCommand(c.Entrypoint); err != nil {
		return err
	}
	if len(c.Sysctls) > sysctlsMax || len(c.Ulimits) > len(ulimits) || len(c.Hosts) > hostsMax {
		return tooLarge("%d sysctls, %d ulimits and %d hosts; the limits are %d, %d and %d", len(c.Sysctls), len(c.Ulimits), len(c.Hosts), sysctlsMax, len(ulimits), hostsMax)
	}
	for name, value := range c.Sysctls {
		if err := checkSysctl(name, network); err != nil {
			return err
		}
		if err := warden.CheckText("sysctl "+name, value, valueMax); err != nil {
			return err
		}
	}
	for _, u := range c.Ulimits {
		if u.Soft < -1 || u.Hard < -1 || u.Hard != -1 && (u.Soft == -1 || u.Soft > u.Hard) {
			return invalid("ulimit %s: its soft limit %d is above its hard limit %d, or one of them is negative", warden.Clip(u.Name), u.Soft, u.Hard)
		}
	}
	for _, h := range c.Hosts {
		if err := warden.CheckText("a host", h.Name+h.Address, wordMax); err != nil {
			return err
		}
	}
	return nil
}

var sysctlPattern = lazy.Regexp(`^[a-z0-9_]+([./-][A-Za-z0-9_-]+)+$`)

// ownSysctls lists the sysctls that the kernel keeps per namespace. An entry that ends in a dot is
// a prefix.
var ownSysctls = []string{"kernel.msgmax", "kernel.msgmnb", "kernel.msgmni", "kernel.sem", "kernel.shmall", "kernel.shmmax", "kernel.shmmni", "kernel.shm_rmid_forced",
	"kernel.domainname", "fs.mqueue.", "net."}

// checkSysctl refuses a sysctl that would affect the node.
func checkSysctl(name, network string) error {
	isOwn := sysctlPattern().MatchString(name) && slices.ContainsFunc(ownSysctls, func(own string) bool {
		return name == own || strings.HasSuffix(own, ".") && strings.HasPrefix(name, own)
	})
	switch {
	case !isOwn:
		return warden.Hint(invalid("the sysctl %q is not one of a task's own", warden.Clip(name)), "set it on the nodes. A task can have kernel.shm*, kernel.msg*, kernel.sem, kernel.domainname, fs.mqueue.* and net.*")
	case strings.HasPrefix(name, "net.") && network != NetworkOwn && network != NetworkNone:
		return warden.Hint(invalid("the sysctl %q is the node's: the task shares its network", warden.Clip(name)), "give the service a network of its own")
	}
	return nil
}

// Ulimit names, in the order of the kernel's numbers.
var ulimits = []string{"cpu", "fsize", "data", "stack", "core", "rss", "nproc", "nofile", "memlock", "as", "locks", "sigpending", "msgqueue", "nice", "rtprio", "rttime"}

// UlimitNumber returns the kernel's number of a limit; -1 for one that does not exist.
func UlimitNumber(name string) int { return slices.Index(ulimits, name) }

// userPattern matches NAME or UID, optionally followed by :GROUP or :GID. Names follow the rules of
// /etc/passwd and /etc/group.
var userPattern = lazy.Regexp(`^[A-Za-z0-9_.][A-Za-z0-9_.@-]*\$?(:[A-Za-z0-9_.][A-Za-z0-9_.@-]*\$?)?$`)

var groupPattern = lazy.Regexp(`^[A-Za-z0-9_.][A-Za-z0-9_.@-]*\$?$`)

// hostPattern matches a host name. It allows underscores, which DNS forbids in host names but
// people use.
var hostPattern = lazy.Regexp(`^[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*\.?$`)

const hostnameMax = 63 // the kernel has 64 bytes

// checkAskedContainer refuses container settings that must be an operator's mistake.
func checkAskedContainer(c Container, image, network string) error {
	switch {
	case c.User != "" && !userPattern().MatchString(c.User):
		return warden.Hint(invalid("%q is not a user", warden.Clip(c.User)), "write NAME or UID, or with a group: NAME:GROUP")
	case c.HighestID() > idMax:
		return invalid("the uid or gid %d is too large; the highest is %d", c.HighestID(), idMax)
	case c.Hostname != "" && (len(c.Hostname) > hostnameMax || !hostPattern().MatchString(c.Hostname)):
		return warden.Hint(invalid("%q is not a hostname", warden.Clip(c.Hostname)), "use up to 63 letters, digits, '-' and '.'")
	case c.Init != "" && c.Init != InitAlways && c.Init != InitNever:
		return invalid("the choice of process 1 is neither always nor never")
	case c.Stdin != "" && c.Stdin != StdinOpen && c.Stdin != StdinOnce:
		return invalid("the choice of the standard input is neither open nor once")
	case c.Workdir != "" && !path.IsAbs(c.Workdir):
		return warden.Hint(invalid("the working directory %q is not absolute", warden.Clip(c.Workdir)), "begin it with /")
	case c.StopSignal != "" && SignalNumber(c.StopSignal) == 0:
		return warden.Hint(invalid("the stop signal %q does not exist", warden.Clip(c.StopSignal)), "use a name as SIGTERM, or a number")
	case image == warden.HostImage && (c.User != "" || len(c.Groups) > 0):
		return warden.Hint(invalid("programs of the node always run as a user of their own, who is nobody there"), "leave out the user and the groups, or run an image")
	case image == warden.HostImage && !c.IsStrict():
		return warden.Hint(invalid("programs of the node always run with strict confinement"), "run an image, or give the service single capabilities")
	case image == warden.HostImage && c.EngineCapability(network) == netRaw:
		return warden.Hint(invalid("programs of the node have the capability NET_RAW only in a network of their own"), "connect the service to a network with --network")
	case image == warden.HostImage && c.EngineCapability(network) != "":
		return warden.Hint(invalid("programs of the node never have the capability %s: it belongs to the node", c.EngineCapability(network)), "run an image on a node with a Docker Engine")
	}
	for _, g := range c.Groups {
		if !groupPattern().MatchString(g) {
			return invalid("%q is not a group", warden.Clip(g))
		}
	}
	for _, name := range slices.Concat(c.CapabilityAdd, c.CapabilityDrop) {
		if err := checkCapability(name); err != nil {
			return err
		}
	}
	for _, u := range c.Ulimits {
		if UlimitNumber(u.Name) < 0 {
			return warden.Hint(invalid("the ulimit %q does not exist", warden.Clip(u.Name)), "use one of "+strings.Join(ulimits, ", "))
		}
	}
	for _, s := range c.DNSServers {
		switch a, err := netip.ParseAddr(s); {
		case err != nil:
			return invalid("the DNS server %q is not an IP address", warden.Clip(s))
		case network == NetworkOwn && !a.Is4():
			return warden.Hint(invalid("the DNS server %s has an IPv6 address, and tasks in a network can name only IPv4 servers", s),
				"use its IPv4 address; or leave out --dns, because the servers of a node may have IPv6 addresses")
		case network == NetworkOwn && a.IsLoopback():
			return warden.Hint(invalid("the DNS server %s is in the task itself", s), "use an address that tasks can reach; without --dns, they ask the servers of their node")
		}
	}
	for _, h := range c.Hosts {
		if _, err := netip.ParseAddr(h.Address); err != nil && h.Address != HostGateway || !hostPattern().MatchString(h.Name) {
			return warden.Hint(invalid("the host entry %q is not a name with an IP address", warden.Clip(h.Name+":"+h.Address)), "write NAME:ADDRESS, or NAME:"+HostGateway+" for the node of the task")
		}
	}
	return nil
}
