package dockerview

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/network/servicehost"
	"warden/taskspec"
)

// Task shows a task.
func Task(t *api.Task) Object {
	st := t.GetStatus()
	view := record(t.GetId(), t.GetMeta(),
		Member{"Name", t.Name()},
		Member{"ServiceID", t.GetServiceId()},
		Member{"ServiceName", t.GetServiceName()},
		Member{"Slot", t.GetSlot()},
		Member{"NodeID", t.GetNodeId()},
		Member{"DesiredState", t.ShownDesiredState().Word()},
		Member{"Status", Object{
			{"Timestamp", Stamp(st.GetTimeNs())},
			{"State", st.GetState().Word()},
			{"Message", st.GetMessage()},
			{"Err", st.GetError()},
			{"ExitCode", st.GetExitCode()},
			{"ReasonClass", st.GetReasonClass()},
			{"Ready", st.GetReady()},
			{"Refreshes", st.GetRefreshes()},
			{"Health", st.GetHealth().Word()},
		}},
		Member{"States", states(t.GetStates())},
		Member{"Spec", TaskSpec(t.GetSpec())},
		Member{"SpecVersion", t.GetSpecVersion()},
		Member{"StartAfter", Stamp(t.GetStartAfterNs())},
		Member{"Restarts", t.GetRestarts()},
		Member{"RunningSince", Stamp(t.GetRunningNs())},
		Member{"Address", t.GetAddress()},
		Member{"Refreshes", t.GetRefreshes()},
		Member{"NetworksAttachments", attachments(t)},
	)
	if t.GetOnlyNode() != "" {
		view = append(view, Member{"OnlyNode", t.GetOnlyNode()})
	}
	if t.GetAttempts() > 0 {
		view = append(view, Member{"Attempts", t.GetAttempts()}, Member{"AttemptsSince", Stamp(t.GetAttemptsSinceNs())})
	}
	view = append(view, ifAny("SilentPorts", portTexts(st.GetSilent()))...)
	view = append(view, ifAny("SilentServers", st.GetSilentServers())...)
	view = append(view, ifAny("ExposedPorts", portTexts(st.GetExposed()))...)
	if len(t.GetExpectedVolumes()) > 0 || st.GetMissingVolume() != "" {
		view = append(view, Member{"Volumes", Object{{"Expected", List(t.GetExpectedVolumes())}, {"Missing", st.GetMissingVolume()}}})
	}
	if t.GetSpec().GetIdentity() != nil {
		view = append(view, Member{"SlotName", servicehost.OfTask(t)})
	}
	if r := st.GetReloading(); r != nil {
		view = append(view, Member{"Reloading", Object{
			{"ReadCertificateExpires", Stamp(r.GetReadExpiresNs())}, {"BundleUnread", r.GetBundleUnread()},
			{"CommandFailure", r.GetCommandFailure()}, {"CommandOutput", r.GetCommandOutput()}, {"Unwatched", r.GetUnwatched()},
		}})
	}
	if at := t.GetAbsentSinceNs(); at != 0 {
		view = append(view, Member{"AbsentSince", Stamp(at)})
	}
	if t.GetOfRun() {
		view = append(view, Member{"Run", Object{{"AwaitClient", t.GetAwaitClient()}}})
	}
	if at := t.GetMovingSinceNs(); at != 0 {
		view = append(view, Member{"MovingSince", Stamp(at)})
	}
	if n := t.GetNode(); n != nil {
		view = append(view, Member{"TemplateNode", Object{{"Hostname", n.GetHostname()}, {"Platform", Object{{"Architecture", n.GetArch()}, {"OS", n.GetOs()}}}}})
	}
	view = append(view, login(t.GetLogin())...)
	if next := t.GetNextImage(); next != nil {
		request := Object{{"Image", next.GetImage()}, {"AskedAt", Stamp(next.GetAskedNs())}}
		view = append(view, Member{"NextImage", append(request, login(next.GetLogin())...)})
	}
	if st.GetIpv6() != nil {
		view = append(view, Member{"IPv6", Object{{"SilentPorts", List(portTexts(st.GetIpv6().GetSilent()))}}})
	}
	if pull := st.GetPull(); pull != nil {
		view = append(view, Member{"Pull", Object{{"Done", pull.GetError() == ""}, {"Err", pull.GetError()}}})
	}
	return view
}

// login shows which registry login a node gets, if it gets one.
func login(l *api.SecretReference) Object {
	if l == nil {
		return nil
	}
	return Object{{"Login", Object{{"SecretID", l.GetSecretId()}, {"SecretName", l.GetSecretName()}, {"Version", l.GetVersion()}}}}
}

// states shows when a task entered each of its states.
func states(all []*api.StateTime) []Object {
	views := make([]Object, 0, len(all))
	for _, s := range all {
		views = append(views, Object{{"State", s.GetState().Word()}, {"Timestamp", Stamp(s.GetTimeNs())}})
	}
	return views
}

// TaskSpec shows what a task runs.
func TaskSpec(t *api.TaskSpec) Object { return taskSpec(t, nil) }

// taskSpec shows a task's spec, and adds the service's placement settings in place to its
// Placement.
func taskSpec(t *api.TaskSpec, place Object) Object {
	r := t.GetResources()
	view := Object{
		{"ContainerSpec", append(Object{
			{"Image", t.GetImage()},
			{"Args", List(t.GetCommand())},
			{"Env", List(t.GetEnv())},
			{"Labels", labelsOf(t.GetLabels())},
			{"StopGracePeriod", length(t.GetStopGraceNs())},
			{"Secrets", files("Secret", t.GetSecrets())},
			{"Configs", files("Config", t.GetConfigs())},
			{"Mounts", mounts(t.GetMounts())},
			{"Healthcheck", healthcheck(t.GetHealth())},
		}, container(t.GetContainer())...)},
		{"Resources", Object{
			{"Limits", Object{{"NanoCPUs", r.GetLimitNanoCpus()}, {"MemoryBytes", r.GetLimitMemoryBytes()}, {"Pids", r.GetLimitPids()}}},
			{"Reservations", Object{{"NanoCPUs", r.GetReserveNanoCpus()}, {"MemoryBytes", r.GetReserveMemoryBytes()}, {"GenericResources", generic(r.GetGeneric())}}},
		}},
		{"RestartPolicy", Object{
			{"Condition", t.GetRestart().Word()},
			{"Delay", length(t.GetRestartDelayNs())},
			{"MaxAttempts", t.GetRestartAttemptsMax()}, {"Window", length(t.GetRestartWindowNs())},
		}},
		{"Placement", append(Object{{"Zone", t.GetZone()}, {"Constraints", List(t.GetConstraints())}, {"Platforms", platforms(t.GetPlatforms())}}, place...)},
		{"ForceUpdate", t.GetForce()},
		{"NetworkMode", t.GetNetwork().GetMode().Word()},
		{"Networks", networksOf(t)},
	}
	if t.GetLogs() != nil || t.GetLogForward() != nil {
		view = append(view, Member{"LogDriver", logDriver(t.GetLogs(), t.GetLogForward())})
	}
	if t.GetIdentity() != nil {
		view = append(view, Member{"Identity", taskIdentity(t)})
	}
	view = append(view, ifAny("ReloadCommand", t.GetReloadCommand())...)
	if t.GetExclusive() {
		view = append(view, Member{"Exclusive", true})
	}
	if t.GetLeaseNs() != 0 {
		view = append(view, Member{"ExclusiveLease", length(t.GetLeaseNs())})
	}
	if m := t.GetMakes(); m != nil {
		makes := Object{{"Secrets", List(m.GetSecrets())}, {"Seed", m.GetSeed()}, {"Timeout", m.Timeout().String()}}
		if len(m.GetFiles()) > 0 {
			makes = append(makes, Member{"Files", m.GetFiles()})
		}
		view = append(view, Member{"Makes", makes})
	}
	if t.GetTimeoutNs() != 0 {
		view = append(view, Member{"JobTimeout", length(t.GetTimeoutNs())})
	}
	if t.GetEdition() != 0 {
		view = append(view, Member{"Edition", t.GetEdition()})
	}
	if t.GetTemplates() {
		view = append(view, Member{"Templates", true})
	}
	if len(t.GetServiceLabels()) > 0 {
		view = append(view, Member{"TemplateLabels", labelsOf(t.GetServiceLabels())})
	}
	return view
}

// taskIdentity shows the settings of a task's identity. UID and GID are absent if the files belong
// to the user with which the program starts.
func taskIdentity(t *api.TaskSpec) Object {
	id, view := t.GetIdentity(), Object{{"Dir", warden.IdentityDir}}
	if id.Uid != nil {
		view = append(view, Member{"UID", id.GetUid()})
	}
	if id.Gid != nil {
		view = append(view, Member{"GID", id.GetGid()})
	}
	view = append(view, Member{"Mode", cmp.Or(id.GetMode(), taskspec.SecretFileMode)}, Member{"Signal", id.GetSignal()}, Member{"DNSNames", List(id.GetDnsNames())})
	if way := t.IdentityOnChange(); way != api.OnChange_ON_CHANGE_UNSPECIFIED {
		view = append(view, Member{"OnChange", way.IdentityWord()})
	}
	if len(id.GetAudiences()) == 0 {
		return view
	}
	var files []string
	for _, audience := range id.GetAudiences() {
		files = append(files, warden.IdentityDir+"/"+taskspec.TokenFile(audience))
	}
	return append(view, Member{"Audiences", List(id.GetAudiences())}, Member{"TokenFiles", List(files)})
}

// logDriver shows the limits of a task's log as options of Docker's driver "local".
func logDriver(l *api.LogLimits, forward *api.LogForward) Object {
	options := forward.Options()
	if l.GetFileBytes() != 0 {
		options["max-size"] = strconv.FormatInt(l.GetFileBytes(), 10)
	}
	if l.GetFiles() != 0 {
		options["max-file"] = strconv.FormatUint(uint64(l.GetFiles()), 10)
	}
	return Object{{"Name", cmp.Or(forward.Driver(), "local")}, {"Options", labelsOf(options)}}
}

// healthcheck shows a health check. It returns nil if the image's check applies.
func healthcheck(h *api.HealthCheck) Object {
	if h == nil {
		return nil
	}
	return Object{
		{"Test", List(h.GetTest())}, {"Interval", length(h.GetIntervalNs())}, {"Timeout", length(h.GetTimeoutNs())}, {"StartPeriod", length(h.GetStartPeriodNs())},
		{"StartInterval", length(h.GetStartIntervalNs())}, {"Retries", h.GetRetries()},
	}
}

// files shows a task's references to secrets or configs. noun is "Secret" or "Config".
func files(noun string, refs []*api.SecretReference) []Object {
	all := make([]Object, 0, len(refs))
	for _, r := range refs {
		onChange := r.GetOnChange().Word()
		if r.GetSignal() != "" {
			onChange += ":" + r.GetSignal()
		}
		all = append(all, Object{
			{noun + "ID", r.GetSecretId()},
			{noun + "Name", r.GetSecretName()},
			{"Version", r.GetVersion()},
			{"File", Object{{"Name", r.GetTarget()}, {"UID", r.GetUid()}, {"GID", r.GetGid()}, {"Mode", r.GetMode()}}},
			{"OnChange", onChange},
		})
		if r.GetEnv() != "" {
			all[len(all)-1] = append(all[len(all)-1], Member{"Env", r.GetEnv()})
		}
	}
	return all
}

// container shows a task's container settings.
func container(c *api.Container) Object {
	hosts, ulimits := make([]string, 0, len(c.GetHosts())), make([]Object, 0, len(c.GetUlimits()))
	for _, h := range c.GetHosts() {
		hosts = append(hosts, h.GetAddress()+" "+h.GetName())
	}
	for _, u := range c.GetUlimits() {
		ulimits = append(ulimits, Object{{"Name", u.GetName()}, {"Hard", u.GetHard()}, {"Soft", u.GetSoft()}})
	}
	capabilities := func(names []string) []string {
		all := make([]string, 0, len(names))
		for _, name := range names {
			if name != "ALL" {
				name = "CAP_" + name
			}
			all = append(all, name)
		}
		return all
	}
	view := Object{
		{"Confinement", c.GetConfinement().Word()},
		{"Command", List(c.GetEntrypoint())},
		{"Hostname", c.GetHostname()},
		{"Dir", c.GetWorkdir()},
		{"User", c.GetUser()},
		{"Groups", List(c.GetGroups())},
		{"TTY", c.GetTty()},
		{"ReadOnly", c.GetReadOnly()},
		{"StopSignal", c.GetStopSignal()},
		{"Hosts", hosts},
		{"DNSConfig", Object{{"Nameservers", List(c.GetDnsServers())}, {"Search", List(c.GetDnsSearches())}, {"Options", List(c.GetDnsOptions())}}},
		{"Sysctls", labelsOf(c.GetSysctls())},
		{"CapabilityAdd", capabilities(c.GetCapabilityAdd())},
		{"CapabilityDrop", capabilities(c.GetCapabilityDrop())},
		{"Ulimits", ulimits},
	}
	if c.GetNoNewPrivileges() {
		view = append(view, Member{"Privileges", Object{{"NoNewPrivileges", true}}})
	}
	if stdin := c.GetStdin(); stdin != api.Stdin_STDIN_UNSPECIFIED {
		view = append(view, Member{"OpenStdin", true}, Member{"StdinOnce", stdin == api.Stdin_STDIN_ONCE})
	}
	if c.GetReportExposed() {
		view = append(view, Member{"PublishAllPorts", true})
	}
	if c.GetInit() != api.Init_INIT_UNSPECIFIED { // as in Docker, the member is absent by default
		view = append(view, Member{"Init", c.GetInit() == api.Init_INIT_ALWAYS})
	}
	return view
}

// platforms shows the platforms that the image is known to support.
func platforms(p *api.ImagePlatforms) []Object {
	all := make([]Object, 0, len(p.GetNames()))
	for _, name := range p.GetNames() {
		system, architecture, _ := strings.Cut(name, "/")
		architecture, _, _ = strings.Cut(architecture, "/") // Docker's API has no variant here.
		all = append(all, Object{{"Architecture", architecture}, {"OS", system}})
	}
	return all
}

func generic(all map[string]int64) []Object {
	views := make([]Object, 0, len(all))
	for _, kind := range slices.Sorted(maps.Keys(all)) {
		views = append(views, Object{{"DiscreteResourceSpec", Object{{"Kind", kind}, {"Value", all[kind]}}}})
	}
	return views
}
