package compose

import (
	"cmp"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	dockercontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"warden/dockerspec"
	"warden/internal/typed"
	"warden/taskspec"
)

const (
	imageLabel = "com.docker.stack.image"
	task       = "TaskTemplate."
	container  = task + "ContainerSpec."
)

// builder converts one service.
type builder struct {
	*converter
	*Service
	node *node
	zone string // from x-warden, or ""
}

// field returns the node at a path of the service, and records it as the origin of a field.
func (b *builder) field(field string, path ...string) *node {
	return b.from(field, b.node.get(path...))
}

// strings is like field for a list of texts.
func (b *builder) strings(field string, path ...string) []string {
	n := b.field(field, path...)
	for i, item := range n.list() {
		b.item(field, i, item)
	}
	return n.strings()
}

// either is like field for a key below deploy that the specification also has on the service.
func (b *builder) either(field, key string, path ...string) *node {
	short, long := b.node.get(key), b.node.get("deploy").get(path...)
	amount := func(n *node) int64 {
		switch key {
		case "cpus":
			return n.cpus()
		case "mem_limit", "mem_reservation":
			return n.bytes()
		}
		return n.int()
	}
	if short != nil && long != nil && amount(short) != amount(long) {
		b.fail(short, "contradicts deploy."+strings.Join(path, "."), "remove one of them")
	}
	return b.from(field, cmp.Or(long, short))
}

// service returns nil for a service without a valid image.
func (c *converter) service(key string, n *node) *Service {
	if c.stopped {
		return nil
	}
	b := &builder{converter: c, Service: &Service{Origin: originOf(key, n), Awaited: c.awaited[key]}, node: n}
	spec := &b.Spec
	spec.Name = c.stack + "_" + key
	spec.Labels = b.labels(b.Origin, "Labels", n.get("deploy", "labels"))
	spec.Labels[imageLabel] = n.get("image").str()
	b.labelZone()
	b.labelWriters()
	spec.Mode = b.mode()
	spec.EndpointSpec = b.endpoint()
	spec.UpdateConfig = b.updateConfig("UpdateConfig", "update_config")
	spec.RollbackConfig = b.updateConfig("RollbackConfig", "rollback_config")
	spec.TaskTemplate = swarm.TaskSpec{ContainerSpec: b.container(), Resources: b.resources(),
		RestartPolicy: b.restartPolicy(), Placement: b.placement(), Networks: b.networks()}
	if logging := b.field(task+"LogDriver", "logging"); logging != nil {
		spec.TaskTemplate.LogDriver = &swarm.Driver{Name: b.from(task+"LogDriver.Name", logging.get("driver")).str(),
			Options: b.pairs(task+"LogDriver.Options", logging.get("options"))}
		size := logging.get("options", "max-size")
		b.doubt(size, typed.SizeDoubt(size.str()))
	}
	b.extensionKeys()
	b.dependencies()
	b.MayBeJob = b.mayBeJob()
	if spec.TaskTemplate.ContainerSpec.Image == "" {
		return nil
	}
	return b.Service
}

// image returns the image as Docker's client spells it, or "" after an error.
func (b *builder) image() string {
	n := b.field(container+"Image", "image")
	if n.empty() {
		hint := "add the key image"
		if b.node.get("build") != nil {
			hint = "build and push the image, and add its name with the key image"
		}
		if n != nil || !b.failedAt(b.node, "image") {
			b.fail(cmp.Or(n, b.node), "the service has no image", hint)
		}
		return ""
	}
	if taskspec.IsFile(n.text) {
		return n.text
	}
	if !imageName().MatchString(n.text) {
		b.fail(n, n.shown()+" is not the name of an image", "write [REGISTRY/]NAME[:TAG][@DIGEST], with the name in lower case")
		return ""
	}
	return dockerspec.FamiliarImage(n.text)
}

// imageName matches the names that the docker command accepts. Docker's own package for this
// compiles its expressions whenever a program starts.
var imageName = sync.OnceValue(func() *regexp.Regexp {
	const part = `[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*`
	return regexp.MustCompile(`^(([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(:\d+)?/)?` + part + `(/` + part + `)*(:\w[\w.-]*)?(@[a-z0-9]+:[0-9a-f]+)?$`)
})

// failedAt reports whether a key of n is missing only because its value had an error.
func (l *loader) failedAt(n *node, key string) bool { return l.dropped[n.path()+"."+key] }

func (b *builder) container() *swarm.ContainerSpec {
	spec := &swarm.ContainerSpec{
		Image:           b.image(),
		Labels:          b.labels(b.Origin, container+"Labels", b.node.get("labels")),
		Command:         b.strings(container+"Command", "entrypoint"),
		Args:            b.strings(container+"Args", "command"),
		Hostname:        b.field(container+"Hostname", "hostname").str(),
		Env:             b.environment(),
		Dir:             b.field(container+"Dir", "working_dir").str(),
		User:            b.field(container+"User", "user").str(),
		Groups:          b.strings(container+"Groups", "group_add"),
		Privileges:      b.privileges(),
		Init:            optional(b.field(container+"Init", "init"), (*node).bool),
		StopSignal:      b.field(container+"StopSignal", "stop_signal").str(),
		TTY:             b.field(container+"TTY", "tty").bool(),
		OpenStdin:       b.field(container+"OpenStdin", "stdin_open").bool(),
		ReadOnly:        b.field(container+"ReadOnly", "read_only").bool(),
		Mounts:          b.mounts(),
		StopGracePeriod: optional(b.field(container+"StopGracePeriod", "stop_grace_period"), (*node).duration),
		Healthcheck:     b.healthcheck(),
		DNSConfig:       b.dns(),
		Isolation:       dockercontainer.Isolation(b.field(container+"Isolation", "isolation").str()),
		Sysctls:         b.pairs(container+"Sysctls", b.node.get("sysctls")),
	}
	if b.compose {
		spec.OomScoreAdj = b.field(container+"OomScoreAdj", "oom_score_adj").int()
	}
	if n := b.node.get("entrypoint"); n != nil && n.empty() && !n.bare {
		if b.compose {
			spec.Command = []string{""} // Docker's API takes this for no entrypoint.
			b.differs(n, "the image's entrypoint is removed")
		} else {
			b.warn(n, "has no effect: as in docker stack deploy, the image's entrypoint stays", "to run without it, write entrypoint: [\"\"]")
		}
	}
	for _, host := range b.strings(container+"Hosts", "extra_hosts") {
		name, address, _ := strings.Cut(host, ":")
		spec.Hosts = append(spec.Hosts, address+" "+name)
	}
	spec.CapabilityAdd = b.capabilities("CapabilityAdd", "cap_add", nil)
	spec.CapabilityDrop = b.capabilities("CapabilityDrop", "cap_drop", spec.CapabilityAdd)
	for name, n := range b.field(container+"Ulimits", "ulimits").entries() {
		b.item(container+"Ulimits", len(spec.Ulimits), n)
		spec.Ulimits = append(spec.Ulimits, &dockercontainer.Ulimit{Name: name, Soft: n.get("soft").int(), Hard: n.get("hard").int()})
	}
	for _, ref := range b.references("secrets", "Secrets") {
		spec.Secrets = append(spec.Secrets, &swarm.SecretReference{SecretName: ref.name, File: &ref.file})
	}
	for _, ref := range b.references("configs", "Configs") {
		spec.Configs = append(spec.Configs, &swarm.ConfigReference{ConfigName: ref.name, File: new(swarm.ConfigReferenceFileTarget(ref.file))})
	}
	return spec
}

// privileges departs from the docker command, which drops no-new-privileges. In a zone that allows
// set-uid programs, dropping it would leave the task less protected than the file says.
func (b *builder) privileges() *swarm.Privileges {
	const field = container + "Privileges"
	p := &swarm.Privileges{}
	if n := b.field(field+".CredentialSpec", "credential_spec"); !n.empty() {
		p.CredentialSpec = &swarm.CredentialSpec{Config: n.get("config").str(), File: n.get("file").str(), Registry: n.get("registry").str()}
	}
	for _, n := range longList(nil, b.node.get("security_opt")).list() {
		if !slices.Contains(noNewPrivileges, strings.ToLower(n.text)) {
			continue
		}
		p.NoNewPrivileges = true
		if b.from(field+".NoNewPrivileges", n); !b.compose {
			b.warn(n, "applies, but docker stack deploy would drop it and replace the tasks", "update the stack only with wardenctl")
		}
	}
	return p
}

// sortedKeys returns the keys of from in order, and records their nodes as the items of a field.
func (b *builder) sortedKeys(field string, from map[string]*node) []string {
	keys := slices.Sorted(maps.Keys(from))
	for i, key := range keys {
		b.item(field, i, from[key])
	}
	return keys
}

func (b *builder) environment() []string {
	lines := map[string]*node{}
	for name, v := range b.field(container+"Env", "environment").entries() {
		if v.kind != nullNode {
			name += "=" + v.text
		}
		lines[name] = v
	}
	return b.sortedKeys(container+"Env", lines)
}

// capabilities returns the names of a list in Docker's spelling, except those that are added.
func (b *builder) capabilities(field, key string, added []string) []string {
	names := map[string]*node{}
	for _, n := range b.field(container+field, key).list() {
		switch name := strings.ToUpper(strings.TrimSpace(n.text)); name {
		case "ALL":
			names[name] = n
		case "RESET":
		default:
			names["CAP_"+strings.TrimPrefix(name, "CAP_")] = n
		}
	}
	if all := names["ALL"]; all != nil {
		names = map[string]*node{"ALL": all}
	}
	for _, name := range added {
		delete(names, name)
	}
	return b.sortedKeys(container+field, names)
}

func (b *builder) dns() *swarm.DNSConfig {
	const field = container + "DNSConfig"
	config := &swarm.DNSConfig{Search: b.strings(field+".Search", "dns_search"), Options: b.strings(field+".Options", "dns_opt")}
	for _, n := range b.field(field+".Nameservers", "dns").list() {
		address, err := netip.ParseAddr(n.text)
		if err != nil {
			b.fail(n, n.shown()+" is not an IP address", "give the address of the DNS server, without a port")
			continue
		}
		b.item(field+".Nameservers", len(config.Nameservers), n)
		config.Nameservers = append(config.Nameservers, address)
	}
	if len(config.Nameservers)+len(config.Search)+len(config.Options) == 0 {
		return nil
	}
	b.from(field, cmp.Or(b.node.get("dns"), b.node.get("dns_search"), b.node.get("dns_opt")))
	return config
}

func (b *builder) healthcheck() *dockercontainer.HealthConfig {
	const field = container + "Healthcheck"
	n := b.field(field, "healthcheck")
	if n == nil {
		return nil
	}
	if n.get("disable").bool() {
		if !n.get("test").empty() && !b.compose {
			b.fail(n.get("disable"), "contradicts the key test", "remove one of them")
		}
		return &dockercontainer.HealthConfig{Test: []string{"NONE"}}
	}
	return &dockercontainer.HealthConfig{
		Test:          b.strings(field+".Test", "healthcheck", "test"),
		Interval:      b.from(field+".Interval", n.get("interval")).duration(),
		Timeout:       b.from(field+".Timeout", n.get("timeout")).duration(),
		StartPeriod:   b.from(field+".StartPeriod", n.get("start_period")).duration(),
		StartInterval: b.from(field+".StartInterval", n.get("start_interval")).duration(),
		Retries:       int(b.from(field+".Retries", n.get("retries")).int()),
	}
}

// fileReference is a service's use of a secret or config.
type fileReference struct {
	node *node
	name string
	file swarm.SecretReferenceFileTarget
}

// references returns the secrets or configs of the service, sorted by name.
func (b *builder) references(section, field string) (refs []fileReference) {
	targets := map[string]*node{}
	for _, n := range b.field(container+field, section).list() {
		key := n.get("source").str()
		if b.lookUp(section, key, cmp.Or(n.get("source"), n)) == nil {
			continue
		}
		b.use(section, key)
		file := swarm.SecretReferenceFileTarget{Name: cmp.Or(n.get("target").str(), key), Mode: 0o444,
			UID: cmp.Or(n.get("uid").str(), "0"), GID: cmp.Or(n.get("gid").str(), "0")}
		if mode := n.get("mode"); mode != nil {
			file.Mode = os.FileMode(mode.int())
		}
		if other := targets[file.Name]; other != nil {
			b.fail(n, "has the same target as line "+strconv.Itoa(other.at.Line), "give each its own target")
			continue
		}
		targets[file.Name] = n
		refs = append(refs, fileReference{n, b.nameOf(section, key), file})
	}
	slices.SortStableFunc(refs, func(x, y fileReference) int { return strings.Compare(x.name, y.name) })
	for i, ref := range refs {
		at := b.item(container+field, i, ref.node)
		for field, key := range map[string]string{"Name": "target", "UID": "uid", "GID": "gid", "Mode": "mode"} {
			b.from(at+".File."+field, ref.node.get(key))
		}
	}
	b.extendReferences(section, refs)
	return refs
}

// use records that the service uses a declared object.
func (b *builder) use(section, key string) {
	id := [2]string{section, key}
	if b.users[id] == nil {
		b.users[id] = map[string]bool{}
	}
	b.users[id][b.zone] = true
}

// networks returns the attachments, sorted by the networks' names.
func (b *builder) networks() (attachments []swarm.NetworkAttachmentConfig) {
	const field = task + "Networks"
	joined := b.field(field, "networks")
	if joined.empty() {
		joined = b.node.asMap(map[string]*node{"default": b.node.asMap(nil)})
	}
	byName := map[string]*node{}
	for key, n := range joined.entries() {
		if key != "default" && b.lookUp("networks", key, n) == nil {
			continue
		}
		b.use("networks", key)
		name := b.nameOf("networks", key)
		if other := byName[name]; other != nil {
			b.fail(n, "is the same network as line "+strconv.Itoa(other.at.Line), "remove one of them")
		}
		byName[name] = n
	}
	for i, name := range b.sortedKeys(field, byName) {
		n, at := byName[name], field+"["+strconv.Itoa(i)+"]"
		aliases := b.from(at+".Aliases", n.get("aliases"))
		for j, alias := range aliases.list() {
			b.item(at+".Aliases", j, alias)
		}
		a := swarm.NetworkAttachmentConfig{Target: name, Aliases: aliases.strings(), DriverOpts: b.pairs(at+".DriverOpts", n.get("driver_opts"))}
		builtIn := slices.Contains([]string{"default", "bridge", "host", "none"}, name) || strings.HasPrefix(name, "container:")
		if !builtIn && n.get("use_service_name_alias").str() != "false" {
			a.Aliases = append(a.Aliases, b.Key)
		}
		attachments = append(attachments, a)
	}
	return attachments
}
