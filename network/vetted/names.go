package vetted

import (
	"regexp"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// names holds the signed DNS names of one network, in lower case.
type names struct {
	services map[string]bool // the names and the aliases of services
	hosts    map[string]bool // host names without placeholders
	patterns map[string]hostPattern
}

// hostPattern matches a host name with placeholders; see taskspec.HostnamePattern.
type hostPattern struct {
	*regexp.Regexp
	isOpen bool
}

func newNames() names {
	return names{services: map[string]bool{}, hosts: map[string]bool{}, patterns: map[string]hostPattern{}}
}

func fold(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func (n names) add(spec *api.ServiceSpec, aliases []string) {
	n.services[fold(spec.GetName())] = true
	for _, a := range aliases {
		n.services[fold(a)] = true
	}
	task := spec.GetTask()
	switch host := task.GetContainer().GetHostname(); {
	case task.GetTemplates() && taskspec.HasPlaceholder(host):
		text, isOpen := taskspec.HostnamePattern(host, spec.GetName(), task.GetServiceLabels())
		if _, known := n.patterns[text]; known {
			return
		}
		if compiled, err := regexp.Compile(text); err == nil {
			n.patterns[text] = hostPattern{compiled, isOpen}
		}
	case host != "":
		n.hosts[fold(host)] = true
	}
}

// hasHost reports whether an order can give a task this host name. Open patterns count only if
// withOpen is true.
func (n names) hasHost(name string, withOpen bool) bool {
	for _, p := range n.patterns {
		if (withOpen || !p.isOpen) && p.MatchString(name) {
			return true
		}
	}
	return n.hosts[name]
}

// has reports whether the name has one of the forms that package names resolves.
func (n names) has(name string) bool {
	for _, prefix := range []string{"", taskspec.TasksPrefix, taskspec.TasksPrefix + "all."} {
		if short, ok := strings.CutPrefix(name, prefix); ok && n.services[short] {
			return true
		}
	}
	labels := strings.Split(name, ".") // SERVICE.SLOT.TASK
	if i := len(labels) - 2; i > 0 && isSlot(labels[i]) && warden.ValidID(labels[i+1]) && n.services[strings.Join(labels[:i], ".")] {
		return true
	}
	return n.hasHost(name, false)
}

// isSlot reports whether the text is a number, or the ID that replaces the number in a global
// service.
func isSlot(text string) bool {
	_, err := strconv.ParseUint(text, 10, 64)
	return err == nil || warden.ValidID(text)
}

// Reserves reports whether a name in lower case belongs to an order, so that no upstream resolver
// may answer. networks and searches are the network IDs and the search domains of the task that
// asks. The search domains count because a task that does not find NAME asks for NAME.DOMAIN next.
func (c *Charter) Reserves(name string, networks, searches []string) bool {
	if c.services[name] {
		return true
	}
	forms := []string{name}
	for _, domain := range searches {
		if short, ok := strings.CutSuffix(name, "."+fold(domain)); ok {
			forms = append(forms, short)
		}
	}
	for _, id := range networks {
		n := c.networks[id]
		if n == nil {
			continue
		}
		for _, form := range forms {
			if short, ok := strings.CutSuffix(form, "."+fold(n.record.GetName())); n.names.has(form) || ok && n.names.has(short) {
				return true
			}
		}
	}
	return false
}

// Names returns the part of the charter that [Charter.Reserves] depends on. The result has no key,
// and nothing of an order but its names.
func (c *Charter) Names() *api.PlaneCharter {
	part := &api.PlaneCharter{}
	for _, n := range c.networks {
		part.Networks = append(part.Networks, &api.NetworkLine{Name: n.record.GetName()})
	}
	for _, orders := range c.orders {
		for _, spec := range orders {
			part.Orders = append(part.Orders, namesOf(spec))
		}
	}
	return part
}

func namesOf(spec *api.ServiceSpec) *api.ServiceSpec {
	signed := spec.GetTask()
	host := signed.GetContainer().GetHostname()
	task := &api.TaskSpec{Templates: signed.GetTemplates(), Container: &api.Container{Hostname: host},
		Network: &api.TaskNetwork{Networks: signed.GetNetwork().GetNetworks()}, ServiceLabels: map[string]string{}}
	without, _ := taskspec.HostnamePattern(host, spec.GetName(), nil)
	for key, value := range signed.GetServiceLabels() { // Keep the labels that the host name uses.
		if with, _ := taskspec.HostnamePattern(host, spec.GetName(), map[string]string{key: value}); with != without {
			task.ServiceLabels[key] = value
		}
	}
	return &api.ServiceSpec{Name: spec.GetName(), Task: task}
}
