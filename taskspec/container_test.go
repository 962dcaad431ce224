package taskspec_test

import (
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// A task has the capabilities of its confinement, plus those added and minus those dropped. A
// capability that is named wins over ALL.
func TestCapabilities(t *testing.T) {
	type container = taskspec.Container
	const ordinary = "CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETGID SETPCAP SETUID"
	for name, c := range map[string]struct {
		of   container
		want string
	}{
		"strict":                  {container{}, ""},
		"strict, one added":       {container{CapabilityAdd: []string{"NET_RAW"}}, "NET_RAW"},
		"ordinary":                {container{Confinement: "ordinary"}, ordinary},
		"ordinary, one dropped":   {container{Confinement: "ordinary", CapabilityDrop: []string{"CHOWN"}}, strings.TrimPrefix(ordinary, "CHOWN ")},
		"all dropped but one":     {container{Confinement: "ordinary", CapabilityDrop: []string{"ALL"}, CapabilityAdd: []string{"KILL"}}, "KILL"},
		"one added that is there": {container{Confinement: "ordinary", CapabilityAdd: []string{"KILL"}}, ordinary},
	} {
		got := c.of.Capabilities()
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: Capabilities() = %v, want %s", name, got, c.want)
		}
	}
	allButOne := container{CapabilityAdd: []string{"ALL"}, CapabilityDrop: []string{"SYS_ADMIN"}}
	if got := allButOne.Capabilities(); len(got) != 40 || slices.Contains(got, "SYS_ADMIN") {
		t.Errorf("Capabilities() = %v, want all but SYS_ADMIN", got)
	}
	if n := taskspec.CapabilityNumber("NET_ADMIN"); n != 12 { // linux/capability.h
		t.Errorf("CapabilityNumber(NET_ADMIN) = %d, want 12", n)
	}
	if n := taskspec.CapabilityNumber("CHECKPOINT_RESTORE"); n != 40 {
		t.Errorf("CapabilityNumber(CHECKPOINT_RESTORE) = %d, want 40", n)
	}
	if got := taskspec.CapabilityName(" cap_net_admin "); got != "NET_ADMIN" {
		t.Errorf("CapabilityName(cap_net_admin) = %q", got)
	}
}

func TestSignals(t *testing.T) {
	for typed, want := range map[string]struct {
		name   string
		number int
	}{
		"15": {"SIGTERM", 15}, "term": {"SIGTERM", 15}, "SIGQUIT": {"SIGQUIT", 3}, "RTMIN+3": {"SIGRTMIN+3", 37}, "37": {"SIGRTMIN+3", 37}, "34": {"SIGRTMIN", 34},
		"sigrtmin+30": {"SIGRTMIN+30", 64}, "RTMIN+31": {"SIGRTMIN+31", 0}, "RTMIN-1": {"SIGRTMIN-1", 0}, "SIGRTMIN3": {"SIGRTMIN3", 0}, "nonsense": {"SIGNONSENSE", 0}, "0": {"0", 0}, "": {"", 0},
	} {
		if name := taskspec.SignalName(typed); name != want.name || taskspec.SignalNumber(name) != want.number {
			t.Errorf("SignalName(%q) = %q with number %d, want %v", typed, name, taskspec.SignalNumber(name), want)
		}
	}
}

// Each setting of a container has one of three results: every replica and node refuses it, only a
// new request is refused, or it is accepted.
func TestContainer(t *testing.T) {
	const refused, notAsked, taken = "refused", "not to be asked for", "taken"
	many := func(n int) []string { return slices.Repeat([]string{"x"}, n) }
	for _, c := range []struct {
		name    string
		image   string
		network string
		c       taskspec.Container
		want    string
	}{
		{"nothing", "web", "own", taskspec.Container{}, taken},
		{"all of it", "web", "own", taskspec.Container{Confinement: "ordinary", ReadOnly: true, User: "app:www-data", Groups: []string{"adm", "4"}, CapabilityAdd: []string{"NET_ADMIN"},
			CapabilityDrop: []string{"ALL"}, Hostname: "db-1.example", Workdir: "/srv", Entrypoint: []string{"/run.sh", ""}, TTY: true, StopSignal: "SIGRTMIN+3",
			Sysctls: map[string]string{"net.core.somaxconn": "1024", "kernel.shmmax": "1"}, Ulimits: []taskspec.Ulimit{{"nofile", 1024, -1}, {"core", -1, -1}},
			DNSServers: []string{"10.0.0.1"}, DNSSearches: []string{"example"}, DNSOptions: []string{"timeout:1"}, Hosts: []taskspec.HostEntry{{"db", "10.0.0.1"}, {"my_db", "::1"}}}, taken},
		{"a confinement that does not exist", "web", "own", taskspec.Container{Confinement: "loose"}, refused},
		{"the node's programs with more rights", "host", "host", taskspec.Container{Confinement: "ordinary"}, notAsked},
		{"the node's programs as another user", "host", "host", taskspec.Container{User: "app"}, notAsked},
		{"… or with its groups", "host", "host", taskspec.Container{Groups: []string{"adm"}}, notAsked},
		{"a sysctl of the node", "web", "own", taskspec.Container{Sysctls: map[string]string{"kernel.panic": "1"}}, refused},
		{"one that looks like a task's", "web", "own", taskspec.Container{Sysctls: map[string]string{"net./../kernel/panic": "1"}}, refused},
		{"one of the node's network", "web", "host", taskspec.Container{Sysctls: map[string]string{"net.core.somaxconn": "1"}}, refused},
		{"one that lacks a network", "web", "none", taskspec.Container{Sysctls: map[string]string{"net.core.somaxconn": "1"}}, taken},
		{"a soft limit above the hard one", "web", "own", taskspec.Container{Ulimits: []taskspec.Ulimit{{"nofile", 2, 1}}}, refused},
		{"no soft limit below a hard one", "web", "own", taskspec.Container{Ulimits: []taskspec.Ulimit{{"nofile", -1, 1}}}, refused},
		{"a limit that does not exist", "web", "own", taskspec.Container{Ulimits: []taskspec.Ulimit{{"files", 1, 1}}}, notAsked},
		{"64 groups", "web", "own", taskspec.Container{Groups: many(64)}, taken},
		{"65 groups", "web", "own", taskspec.Container{Groups: many(65)}, refused},
		{"a user with a line break", "web", "own", taskspec.Container{User: "a\nb"}, refused},
		{"a user with a path", "web", "own", taskspec.Container{User: "../a"}, notAsked},
		{"a capability that does not exist", "web", "own", taskspec.Container{CapabilityAdd: []string{"CAP_ALL"}}, notAsked},
		{"a hostname of 64 characters", "web", "own", taskspec.Container{Hostname: strings.Repeat("a", 64)}, notAsked},
		{"a relative folder", "web", "own", taskspec.Container{Workdir: "srv"}, notAsked},
		{"a signal that does not exist", "web", "own", taskspec.Container{StopSignal: "SIGNONE"}, notAsked},
		{"a DNS server by name", "web", "own", taskspec.Container{DNSServers: []string{"dns.example"}}, notAsked},
		{"a DNS server with IPv6", "web", "host", taskspec.Container{DNSServers: []string{"fd00::1", "127.0.0.53"}}, taken},
		{"… for a task that has none", "web", "own", taskspec.Container{DNSServers: []string{"fd00::1"}}, notAsked},
		{"a DNS server in the task itself", "web", "own", taskspec.Container{DNSServers: []string{"127.0.0.11"}}, notAsked},
		{"a name for the node", "web", "own", taskspec.Container{Hosts: []taskspec.HostEntry{{"node", taskspec.HostGateway}}}, taken},
		{"a host without an address", "web", "own", taskspec.Container{Hosts: []taskspec.HostEntry{{"db", "db2"}}}, notAsked},
	} {
		s := taskspec.Spec{Program: taskspec.Program{Image: c.image, Network: c.network, Container: c.c}, Placement: &taskspec.Placement{ApplyVersion: 4, RestartKnown: true}}
		got := taken
		if err := taskspec.Check(s); err != nil {
			got = refused
		} else if err := taskspec.CheckAsked(s, nil); err != nil {
			got = notAsked
			if warden.HintOf(err) == "" && !strings.Contains(err.Error(), "is not") {
				t.Errorf("%s: %v: no hint", c.name, err)
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
		s.Placement.ApplyVersion = 3
		if err := taskspec.Check(s); err != nil {
			t.Errorf("%s: refused by rules that do not know it: %v", c.name, err)
		}
	}
}
