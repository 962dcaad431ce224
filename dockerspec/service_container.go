package dockerspec

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/internal/lazy"
	"warden/taskspec"
)

// listMax bounds the lists whose own limit package taskspec checks later.
const listMax = 1024

func (p *serviceParser) container(c *swarm.ContainerSpec) {
	t, k := p.task, p.task.Container
	t.Labels, t.Command, t.StopGraceNs = maps.Clone(c.Labels), slices.Clone(c.Args), parseWait(c.StopGracePeriod, warden.StopGraceDefault)
	k.Entrypoint, k.Hostname, k.Workdir, k.User, k.Groups = slices.Clone(c.Command), c.Hostname, c.Dir, c.User, unique(c.Groups, asIs)
	k.StopSignal, k.Tty, k.ReadOnly, k.Sysctls = p.respell(signalSpelling, c.StopSignal), c.TTY, c.ReadOnly, maps.Clone(c.Sysctls)
	k.CapabilityAdd, k.CapabilityDrop = p.capabilities(addedSpelling, c.CapabilityAdd), p.capabilities(droppedSpelling, c.CapabilityDrop)

	p.checkLabels(inContainer+"Labels", t.Labels)
	// In a stack file, `labels` of a service and `labels` below `deploy` are easily confused.
	if zone, ok := t.Labels[ZoneLabel]; ok && zone != cmp.Or(t.Zone, warden.DefaultZone) && zone != p.current.GetLabels()[ZoneLabel] {
		p.refuse(inContainer+"Labels."+ZoneLabel, "a label of the container does not choose the zone", "make it a label of the service; in a stack file, put it below `deploy`")
	}
	p.refuseWriterLabels()
	p.checkContainer(inContainer+"Command", &api.Container{Entrypoint: k.Entrypoint})
	p.check(inContainer+"Args", &api.TaskSpec{Command: t.Command})
	if name, err := p.sampleFacts().Hostname(k.Hostname); p.report(inContainer+"Hostname", err) {
		p.checkContainer(inContainer+"Hostname", &api.Container{Hostname: name})
	}
	p.env(c.Env)
	p.checkContainer(inContainer+"Dir", &api.Container{Workdir: k.Workdir})
	p.checkContainer(inContainer+"User", &api.Container{User: k.User})
	p.checkContainer(inContainer+"Groups", &api.Container{Groups: k.Groups})
	p.privileges(c.Privileges)
	p.chooseInit(c.Init)
	p.checkContainer(inContainer+"StopSignal", &api.Container{StopSignal: k.StopSignal})
	if c.OpenStdin {
		p.refuse(inContainer+"OpenStdin", "a task has no standard input", "leave it out; `wardenctl task exec --interactive` runs a command with input in a task")
	}
	p.mounts(c.Mounts)
	if c.StopGracePeriod != nil {
		p.storeIf(*c.StopGracePeriod == warden.StopGraceDefault, gracePath, stated)
		p.check(gracePath, &api.TaskSpec{StopGraceNs: t.StopGraceNs})
	}
	p.healthcheck(c.Healthcheck)
	p.hosts(c.Hosts)
	hostsSpelling.respell(p, c.Hosts)
	groupsSpelling.respell(p, c.Groups)
	p.dns(c.DNSConfig)
	p.files(c.Secrets, c.Configs)
	if c.Isolation != "" && !strings.EqualFold(string(c.Isolation), string(container.IsolationDefault)) {
		p.refuse(inContainer+"Isolation", WhyNoIsolation, "leave it out")
	}
	if p.fits(inContainer+"Sysctls", len(k.Sysctls), listMax) {
		for _, name := range slices.Sorted(maps.Keys(k.Sysctls)) {
			p.checkContainer(keyed(inContainer+"Sysctls", name), &api.Container{Sysctls: map[string]string{name: k.Sysctls[name]}})
		}
	}
	p.checkContainer(inContainer+"CapabilityAdd", &api.Container{CapabilityAdd: k.CapabilityAdd})
	p.checkContainer(inContainer+"CapabilityDrop", &api.Container{CapabilityDrop: k.CapabilityDrop})
	p.ulimits(c.Ulimits)
	if c.OomScoreAdj != 0 {
		p.refuse(inContainer+"OomScoreAdj", WhyNoOOMScore, "protect tasks from each other with memory limits and reservations")
	}
}

func (p *serviceParser) checkContainer(path string, part *api.Container) bool {
	return p.check(path, &api.TaskSpec{Container: part})
}

// sampleFacts returns the values of the placeholders for one task of the service.
func (p *serviceParser) sampleFacts() taskspec.Facts {
	return taskspec.SampleFacts(cmp.Or(p.spec.Name, "service"), p.spec.Labels, 1, p.spec.Mode.Global())
}

// variableName matches the usual names of variables. Warnings quote no other text, because it may
// be a password that was typed in place of NAME=VALUE.
var variableName = lazy.Regexp(`^[A-Z][A-Z0-9_]{0,63}$`)

// env keeps the last value of each variable, as Docker does.
func (p *serviceParser) env(env []string) {
	const path = inContainer + "Env"
	if !p.fits(path, len(env), listMax) {
		return
	}
	at := make(map[string]int, len(env))
	for i, variable := range env {
		name, value, hasValue := strings.Cut(variable, "=")
		if taskspec.HasNearPlaceholder(value) && !slices.Contains(p.current.GetEnv(), variable) {
			p.refuse(indexed(path, i), "the variable "+quote(name)+" has a template that is not a plain placeholder, and Warden evaluates no templates",
				"use only placeholders such as {{.Task.Slot}}, which `wardenctl service create --help` lists")
		}
		switch j, known := at[name]; {
		case !hasValue:
			what := "the variable"
			if variableName().MatchString(name) {
				what += " " + name
			}
			p.warn(indexed(path, i), what+" has no value, and is left out", "write NAME=VALUE, or NAME= for an empty value")
		case known:
			p.task.Env[j] = variable
		default:
			at[name], p.task.Env = len(p.task.Env), append(p.task.Env, variable)
		}
	}
	p.check(path, &api.TaskSpec{Env: p.task.Env})
}

func (p *serviceParser) chooseInit(init *bool) {
	p.storeIf(init != nil && !*init, initPath, blank)
	switch {
	case init != nil && *init:
		p.task.Container.Init = api.Init_INIT_ALWAYS
	default:
		p.task.Container.Init = api.Init_INIT_NEVER
		if init == nil && p.current != nil && p.current.GetContainer().GetInit() == api.Init_INIT_UNSPECIFIED && hasInit(p.current) {
			p.warn(initPath, "the program has run under Warden's init so far, and becomes process 1", "set init to true to keep Warden's init")
		}
	}
}

// hasInit reports whether Warden's init is process 1 of the tasks, as far as the spec shows. The
// entrypoint of an image may be an init, too.
func hasInit(t *api.TaskSpec) bool {
	c := t.GetContainer()
	program := taskspec.Program{Container: taskspec.Container{Init: c.GetInit().Word(), Edition: t.GetEdition(), Entrypoint: c.GetEntrypoint()}}
	if program.Container.Init != "" {
		return !program.Container.IsFirst(nil)
	}
	if len(c.GetEntrypoint()) > 0 || t.GetImage() == warden.HostImage {
		program.Command = t.GetCommand()
	}
	return !program.Container.IsFirst(program.CommandLine(nil, nil))
}

func (p *serviceParser) healthcheck(h *container.HealthConfig) {
	const path = inContainer + "Healthcheck"
	if h == nil {
		return
	}
	check := &api.HealthCheck{Test: slices.Clone(h.Test), IntervalNs: int64(h.Interval), TimeoutNs: int64(h.Timeout), StartPeriodNs: int64(h.StartPeriod), StartIntervalNs: int64(h.StartInterval)}
	if h.Retries < 0 {
		p.refuse(path+".Retries", "the number is negative", "use 0 for the default")
	} else {
		check.Retries = p.count(path+".Retries", uint64(h.Retries), math.MaxUint32)
	}
	if len(check.Test) > 1 && check.Test[0] == taskspec.HealthNone {
		check.Test = check.Test[:1]
	}
	if len(h.Test) > 0 || h.Retries != 0 || h.Interval|h.Timeout|h.StartPeriod|h.StartInterval != 0 {
		p.task.Health = check
		p.check(path, &api.TaskSpec{Health: check})
	}
}

// hosts reads lines of /etc/hosts: an address, followed by its names.
func (p *serviceParser) hosts(lines []string) {
	const path = inContainer + "Hosts"
	k := p.task.Container
	if !p.fits(path, len(lines), listMax) {
		return
	}
	for i, line := range lines {
		words := strings.Fields(line)
		if len(words) < 2 {
			p.refuse(indexed(path, i), quote(line)+" is not an address with a name", `write "ADDRESS NAME", as in /etc/hosts`)
			continue
		}
		if !p.fits(path, len(k.Hosts)+len(words)-1, listMax) {
			return
		}
		from := len(k.Hosts)
		for _, name := range words[1:] {
			k.Hosts = append(k.Hosts, &api.HostEntry{Name: name, Address: withoutBrackets(words[0])})
		}
		p.checkContainer(indexed(path, i), &api.Container{Hosts: k.Hosts[from:]})
	}
}

func withoutBrackets(address string) string {
	return strings.TrimSuffix(strings.TrimPrefix(address, "["), "]")
}

// canonicalHosts returns one line for each name.
func canonicalHosts(lines []string) (all []string) {
	for _, line := range lines {
		words := strings.Fields(line)
		for i := 1; i < len(words); i++ {
			all = append(all, withoutBrackets(words[0])+" "+words[i])
		}
	}
	return all
}

func (p *serviceParser) dns(d *swarm.DNSConfig) {
	if d == nil {
		return
	}
	p.store(dnsPath, blank)
	k := p.task.Container
	for _, server := range d.Nameservers {
		if server.IsValid() { // An empty text gives the zero address.
			k.DnsServers = append(k.DnsServers, server.String())
		}
	}
	k.DnsSearches, k.DnsOptions = slices.Clone(d.Search), slices.Clone(d.Options)
	p.checkContainer(dnsPath+".Nameservers", &api.Container{DnsServers: k.DnsServers})
	p.checkContainer(dnsPath+".Search", &api.Container{DnsSearches: k.DnsSearches})
	p.checkContainer(dnsPath+".Options", &api.Container{DnsOptions: k.DnsOptions})
}

// ulimits keeps the last limit of each name.
func (p *serviceParser) ulimits(limits []*container.Ulimit) {
	const path = inContainer + "Ulimits"
	k := p.task.Container
	if !p.fits(path, len(limits), listMax) {
		return
	}
	for i, l := range limits {
		if l == nil {
			continue
		}
		limit := &api.Ulimit{Name: l.Name, Soft: l.Soft, Hard: l.Hard}
		if p.checkContainer(indexed(path, i), &api.Container{Ulimits: []*api.Ulimit{limit}}) {
			k.Ulimits = append(slices.DeleteFunc(k.Ulimits, func(o *api.Ulimit) bool { return o.Name == l.Name }), limit)
		}
	}
}

func (f serviceFormat) container(t *api.TaskSpec) *swarm.ContainerSpec {
	k := t.GetContainer()
	c := &swarm.ContainerSpec{
		Image: t.GetImage(), Labels: t.GetLabels(), Command: k.GetEntrypoint(), Args: t.GetCommand(), Hostname: k.GetHostname(), Env: t.GetEnv(),
		Dir: k.GetWorkdir(), User: k.GetUser(), Privileges: f.privileges(k), StopSignal: f.spell(signalSpelling, k.GetStopSignal()), TTY: k.GetTty(),
		ReadOnly: k.GetReadOnly(), Mounts: f.mounts(t.GetMounts()), Secrets: f.secrets(t), Configs: f.configs(t), Isolation: container.IsolationDefault,
		Sysctls: k.GetSysctls(), CapabilityAdd: f.capabilities(addedSpelling, k.GetCapabilityAdd()), CapabilityDrop: f.capabilities(droppedSpelling, k.GetCapabilityDrop()),
	}
	if init := hasInit(t); init || f.has(initPath) {
		c.Init = new(init)
	}
	if grace := formatWait(t.GetStopGraceNs(), warden.StopGraceDefault); grace != warden.StopGraceDefault || f.defaults || f.has(gracePath) {
		c.StopGracePeriod = new(grace)
	}
	if h := t.GetHealth(); h != nil {
		c.Healthcheck = &container.HealthConfig{Test: h.Test, Interval: time.Duration(h.IntervalNs), Timeout: time.Duration(h.TimeoutNs),
			StartPeriod: time.Duration(h.StartPeriodNs), StartInterval: time.Duration(h.StartIntervalNs), Retries: int(h.Retries)}
	}
	for _, h := range k.GetHosts() {
		c.Hosts = append(c.Hosts, h.GetAddress()+" "+h.GetName())
	}
	c.Hosts, c.Groups = hostsSpelling.spell(f, c.Hosts), groupsSpelling.spell(f, k.GetGroups())
	if len(k.GetDnsServers())+len(k.GetDnsSearches())+len(k.GetDnsOptions()) > 0 || f.defaults || f.has(dnsPath) {
		c.DNSConfig = &swarm.DNSConfig{Search: k.GetDnsSearches(), Options: k.GetDnsOptions()}
		for _, server := range k.GetDnsServers() {
			if address, err := netip.ParseAddr(server); err == nil {
				c.DNSConfig.Nameservers = append(c.DNSConfig.Nameservers, address)
			}
		}
	}
	for _, l := range k.GetUlimits() {
		c.Ulimits = append(c.Ulimits, &container.Ulimit{Name: l.GetName(), Soft: l.GetSoft(), Hard: l.GetHard()})
	}
	return c
}
