package services

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/typed"
	"warden/taskspec"
)

// containerChange holds the flags that change a task's container.
type containerChange struct {
	confinement                            api.Confinement
	readOnly, tty, init, noNewPrivileges   bool
	user, hostname, workdir, stopSignal    string
	entrypoint                             []string
	limitPids                              int64
	groups, dns, dnsSearch, dnsOptions     listChange
	capabilityAdd, capabilityDrop          []string
	sysctlAdd                              opt.Pairs
	sysctlRemove, ulimitRemove, hostRemove []string
	ulimits                                []*api.Ulimit
	hosts                                  []*api.HostEntry
}

// listChange adds to a list of texts and removes from it.
type listChange struct{ add, remove []string }

// containerFlags are the flags that change a task's container; the lists exist with "-add" or "-rm"
// on update.
var containerFlags = []string{"confinement", "read-only", "no-new-privileges", "tty", "user", "hostname", "workdir", "stop-signal",
	"entrypoint", "limit-pids", "cap-add", "cap-drop",
	"group", "dns", "dns-search", "dns-option", "sysctl", "ulimit", "host"}

func (u *serviceChange) addContainer(c *cli.Run, flags *pflag.FlagSet) {
	k := &u.container
	k.sysctlAdd = opt.Pairs{}
	opt.Var(flags, &k.confinement, "confinement", "ordinary|strict", "what tasks may do beside their own work: as images expect it, or nothing"+
		u.byDefault(`strict for "host", else ordinary`), opt.ParseConfinement)
	flags.BoolVar(&k.readOnly, "read-only", false, "mount the root of tasks read-only")
	flags.BoolVar(&k.noNewPrivileges, "no-new-privileges", false, "keep set-uid programs from gaining privileges, even if the zone allows them")
	flags.BoolVarP(&k.tty, "tty", "t", false, "give tasks a terminal")
	flags.BoolVar(&k.init, "init", false,
		"run the program under Warden's init; --init=false makes the program process 1 (default: under the init, "+
			"unless the entrypoint is an init itself)")
	flags.StringVarP(&k.user, "user", "u", "", "run the program as `USER`[:GROUP], names or numbers")
	flags.StringVar(&k.hostname, "hostname", "", "`NAME` of the host that tasks see")
	flags.StringVarP(&k.workdir, "workdir", "w", "", "`FOLDER` that the program starts in")
	opt.Var(flags, &k.stopSignal, "stop-signal", "signal", "signal that asks the program to end", parseSignal)
	opt.Var(flags, &k.entrypoint, "entrypoint", "command",
		"run this instead of the image's entrypoint, split at spaces outside quotes; an empty string: no entrypoint", parseEntrypoint)
	opt.Var(flags, &k.limitPids, "limit-pids", "n",
		fmt.Sprintf("processes and threads that each task may have (0: %d, and %d with strict confinement)", taskspec.PidsOrdinary,
			taskspec.PidsStrict), parseCount)
	flags.StringArrayVar(&k.capabilityAdd, "cap-add", nil, "allow `CAPABILITY`, such as NET_ADMIN, or ALL (repeatable)")
	flags.StringArrayVar(&k.capabilityDrop, "cap-drop", nil, "take `CAPABILITY` away, or ALL (repeatable)")
	for _, l := range []struct {
		list       *listChange
		name, help string
	}{
		{&k.groups, "group", "further `GROUP` of the program's user"},
		{&k.dns, "dns", "`ADDRESS` of a DNS server for names outside the cluster"},
		{&k.dnsSearch, "dns-search", "search `DOMAIN` for names outside the cluster, instead of the node's search domains; \".\" for none"},
		{&k.dnsOptions, "dns-option", "`OPTION` of resolv.conf"},
	} {
		flags.StringArrayVar(&l.list.add, u.adds(l.name), nil, l.help+" (repeatable)")
		if !u.create {
			word, _ := pflag.UnquoteUsage(flags.Lookup(u.adds(l.name)))
			flags.StringArrayVar(&l.list.remove, l.name+"-rm", nil, "remove the `"+word+"` that --"+l.name+"-add has added (repeatable)")
		}
	}
	flags.Var(k.sysctlAdd, u.adds("sysctl"), "set a kernel parameter of the tasks' own namespaces (repeatable)")
	flags.Var(&opt.EachOf{Kind: "ulimit", Take: k.addUlimit}, u.adds("ulimit"),
		"limit of the program: NAME=SOFT[:HARD], such as nofile=65536 (repeatable)")
	host := &opt.EachOf{Kind: "host", Take: k.addHost}
	if u.create {
		host.Take = func(text string) error {
			// a URL is the global --host flag, which names the daemon's socket
			if strings.Contains(text, "://") {
				c.Host = text
				return nil
			}
			return k.addHost(text)
		}
		flags.VarP(host, "host", "H",
			"line of the tasks' /etc/hosts: NAME:ADDRESS, or NAME:host-gateway for the task's node (repeatable); "+
				"unix:///path is the address of the daemon's socket, as for all commands")
		return
	}
	flags.Var(host, "host-add", "line of the tasks' /etc/hosts: NAME:ADDRESS, or NAME:host-gateway for the task's node (repeatable)")
	flags.StringArrayVar(&k.hostRemove, "host-rm", nil, "remove `NAME`[:ADDRESS] from the tasks' /etc/hosts (repeatable)")
	flags.StringArrayVar(&k.sysctlRemove, "sysctl-rm", nil, "remove the kernel parameter `NAME` (repeatable)")
	flags.StringArrayVar(&k.ulimitRemove, "ulimit-rm", nil, "remove the limit `NAME` (repeatable)")
}

func parseSignal(s string) (string, error) {
	name := taskspec.SignalName(s)
	if s != "" && taskspec.SignalNumber(name) == 0 {
		return "", errors.New("want the name of a signal, such as SIGQUIT")
	}
	return name, nil
}

// parseEntrypoint splits an entrypoint into words. An empty entrypoint becomes one empty word,
// because an empty list would select the image's entrypoint.
func parseEntrypoint(s string) ([]string, error) {
	words, err := splitWords(s)
	if err == nil && len(words) == 0 {
		words = []string{""}
	}
	return words, err
}

func parseCount(s string) (int64, error) {
	n, err := typed.Count[uint32](s)
	return int64(n), err
}

func (k *containerChange) addUlimit(text string) error {
	u, err := units.ParseUlimit(typed.PlainCounts(text))
	if err != nil {
		return errors.New("want NAME=SOFT[:HARD], such as nofile=1024:65536")
	}
	k.ulimits = append(k.ulimits, &api.Ulimit{Name: u.Name, Soft: u.Soft, Hard: u.Hard})
	return nil
}

// addHost parses NAME:ADDRESS or NAME=ADDRESS. An IPv6 address contains colons, and may be written
// in brackets.
func (k *containerChange) addHost(text string) error {
	name, address, ok := strings.Cut(strings.TrimSpace(text), ":")
	if equal := strings.IndexByte(text, '='); !ok || equal >= 0 && equal < len(name) {
		name, address, ok = strings.Cut(strings.TrimSpace(text), "=")
	}
	address = strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
	if !ok || name == "" || address == "" {
		return errors.New("want NAME:ADDRESS")
	}
	k.hosts = append(k.hosts, &api.HostEntry{Name: name, Address: address})
	return nil
}

// contains returns the first given flag that changes the container, or "".
func (u *serviceChange) contains() string {
	for _, flag := range containerFlags {
		for _, name := range []string{flag, flag + "-add", flag + "-rm"} {
			if name == "host" && len(u.container.hosts) == 0 {
				continue // --host named the daemon's socket
			}
			if u.given(name) {
				return name
			}
		}
	}
	return ""
}

// chooseInit applies --init to t. now is the service's current task spec, or nil.
func (u *serviceChange) chooseInit(t, now *api.TaskSpec) {
	// Such a service has Warden's init anyway, and a changed spec would replace its tasks.
	hasInitByDefault := now != nil && now.GetEdition() < warden.FirstEdition && now.GetContainer().GetInit() == api.Init_INIT_UNSPECIFIED
	if !u.given("init") || (u.container.init && hasInitByDefault) {
		return
	}
	t.Container = cmp.Or(t.Container, &api.Container{})
	t.Container.Init = api.Init_INIT_NEVER
	if u.container.init {
		t.Container.Init = api.Init_INIT_ALWAYS
	}
}

// contain applies the container flags to t, and returns the entries to remove that it did not find.
// Pure.
func (u *serviceChange) contain(t *api.TaskSpec) (missing []string) {
	if u.contains() == "" {
		return nil
	}
	k, c := &u.container, cmp.Or(t.GetContainer(), &api.Container{})
	set(u, "confinement", &c.Confinement, k.confinement)
	set(u, "read-only", &c.ReadOnly, k.readOnly)
	set(u, "no-new-privileges", &c.NoNewPrivileges, k.noNewPrivileges)
	set(u, "tty", &c.Tty, k.tty)
	set(u, "user", &c.User, k.user)
	set(u, "hostname", &c.Hostname, k.hostname)
	set(u, "workdir", &c.Workdir, k.workdir)
	set(u, "stop-signal", &c.StopSignal, k.stopSignal)
	set(u, "entrypoint", &c.Entrypoint, k.entrypoint)
	if u.given("limit-pids") {
		t.Resources = cmp.Or(t.Resources, &api.Resources{})
		t.Resources.LimitPids = k.limitPids
	}
	c.CapabilityAdd, c.CapabilityDrop = taskspec.ChangeCapabilities(c.CapabilityAdd, c.CapabilityDrop, k.capabilityAdd, k.capabilityDrop)
	missing = append(missing, k.groups.change(&c.Groups, "group")...)
	missing = append(missing, k.dns.change(&c.DnsServers, "DNS server")...)
	missing = append(missing, k.dnsSearch.change(&c.DnsSearches, "DNS search domain")...)
	missing = append(missing, k.dnsOptions.change(&c.DnsOptions, "DNS option")...)
	missing = append(missing, relabel(&c.Sysctls, "sysctl", k.sysctlRemove, k.sysctlAdd)...)
	ulimit := func(name string) func(*api.Ulimit) bool {
		return func(l *api.Ulimit) bool { return l.GetName() == name }
	}
	for _, name := range k.ulimitRemove {
		missing = append(missing, drop(&c.Ulimits, ulimit(name), "ulimit "+name)...)
	}
	for _, l := range k.ulimits {
		c.Ulimits = append(slices.DeleteFunc(c.Ulimits, ulimit(l.GetName())), l)
	}
	for _, text := range k.hostRemove {
		name, address, _ := strings.Cut(text, ":")
		fits := func(h *api.HostEntry) bool {
			return h.GetName() == name && (address == "" || h.GetAddress() == address)
		}
		missing = append(missing, drop(&c.Hosts, fits, "host "+text)...)
	}
	for _, h := range k.hosts {
		if !slices.ContainsFunc(c.Hosts, func(o *api.HostEntry) bool {
			return o.GetName() == h.GetName() && o.GetAddress() == h.GetAddress()
		}) {
			c.Hosts = append(c.Hosts, h)
		}
	}
	t.Container = c
	return missing
}

// change applies the change to list, and returns the entries to remove that it did not find.
func (l listChange) change(list *[]string, what string) (missing []string) {
	for _, s := range l.remove {
		missing = append(missing, drop(list, func(have string) bool { return have == s }, what+" "+s)...)
	}
	for _, s := range l.add {
		if !slices.Contains(*list, s) {
			*list = append(*list, s)
		}
	}
	return missing
}
