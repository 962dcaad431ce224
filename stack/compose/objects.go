package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/dockerspec"
)

// converter turns the merged tree into Docker's objects.
type converter struct {
	*loader
	stack string
	tree  *node
	// users has the zones of the services that use an object, by section and key. A service without
	// a zone from x-warden counts as "".
	users map[[2]string]map[string]bool
	// made maps the key of a secret to the node that names the secret in "makes" or in "seed".
	made map[string]*node
	// awaited has the keys of the services whose completion another service waits for.
	awaited map[string]bool
}

func (l *loader) convert(name string, tree *node) *Stack {
	c := &converter{loader: l, stack: name, tree: tree, users: map[[2]string]map[string]bool{}, made: map[string]*node{}}
	c.awaited = awaitedKeys(tree.get("services"))
	stack := &Stack{Name: name, tree: tree}
	for _, key := range l.inactive {
		stack.Inactive = append(stack.Inactive, name+"_"+key)
	}
	for key, n := range tree.get("services").entries() {
		if service := c.service(key, n); service != nil {
			stack.Services = append(stack.Services, service)
		}
	}
	if tree.get("services").empty() && l.errors == 0 {
		l.warn(cmp.Or(tree.get("services"), tree), "the stack has no services", "declare them under the key services, or choose a profile with --profile")
	}
	networks := cmp.Or(tree.get("networks"), tree.asMap(nil)).clone()
	if networks.keys["default"] == nil {
		networks.keys["default"] = cmp.Or(tree.get("services"), tree).asMap(nil)
	}
	for key, n := range networks.entries() {
		if c.users[[2]string{"networks", key}] != nil {
			stack.Networks = append(stack.Networks, c.network(key, n))
		}
	}
	for _, n := range tree.get("volumes").entries() {
		c.external(n, true, "driver", "driver_opts", "labels")
	}
	for key, n := range tree.get("secrets").entries() {
		stack.Secrets = append(stack.Secrets, c.secret(key, n))
	}
	for key, n := range tree.get("configs").entries() {
		stack.Configs = append(stack.Configs, c.config(key, n))
	}
	c.checkDistinct(stack)
	return stack
}

// checkDistinct refuses two declarations that would create one object.
func (c *converter) checkDistinct(stack *Stack) {
	first := map[[2]string]*node{}
	claim := func(section, name string, external bool, o Origin) {
		n := o.fields[""]
		if other := first[[2]string{section, name}]; other != nil && !external {
			c.fail(cmp.Or(n.get("name"), n), "has the same name as "+other.path(), "give each its own name")
		} else if !external {
			first[[2]string{section, name}] = n
		}
	}
	for _, n := range stack.Networks {
		claim("networks", n.Spec.Name, n.External, n.Origin)
	}
	for _, s := range stack.Secrets {
		claim("secrets", s.Spec.Name, s.External, s.Origin)
	}
	for _, s := range stack.Configs {
		claim("configs", s.Spec.Name, s.External, s.Origin)
	}
}

// nameOf returns the name that a declared object has in the cluster.
func (c *converter) nameOf(section, key string) string {
	n := c.tree.get(section, key)
	switch name := n.get("name"); {
	case !name.empty():
		c.spend(name, 0, len(name.text))
		return name.text
	case n.get("external").bool():
		return key
	}
	return c.stack + "_" + key
}

// lookUp returns the declaration that ref names, or nil after an error.
func (c *converter) lookUp(section, key string, ref *node) *node {
	declared := c.tree.get(section, key)
	if declared != nil || c.dropped[section] || c.dropped[section+"."+key] {
		return declared
	}
	shown, hint := quote(key), "declare it there, with external: true if it exists already"
	if ref.variable {
		shown = ref.shown()
	}
	if section == "volumes" {
		hint = "declare it there, or start a path of the node with / or ./"
	}
	if all := c.tree.get(section); all != nil {
		hint = suggestion(c.loader, key, all.keys, hint)
	}
	c.fail(ref, shown+" is not declared in the top-level "+section, hint)
	return nil
}

// labels returns the labels of n with the stack's own.
func (c *converter) labels(o Origin, field string, n *node) map[string]string {
	labels := o.pairs(field, n)
	if labels == nil {
		labels = map[string]string{}
	}
	labels[dockerspec.StackLabel] = c.stack
	return labels
}

// pairs returns a mapping of scalars, and records the origin of each entry.
func (o Origin) pairs(field string, n *node) map[string]string {
	if o.from(field, n) != nil {
		for key, v := range n.keys {
			o.from(field+"."+key, v)
		}
	}
	return n.pairs()
}

// item records the origin of an item of a list, and returns the item's field.
func (o Origin) item(field string, i int, n *node) string {
	field = fmt.Sprintf("%s[%d]", field, i)
	o.from(field, n)
	return field
}

// external reports whether n is external, and reports the keys that only a new object can have.
func (c *converter) external(n *node, refuse bool, keys ...string) bool {
	if !n.get("external").bool() {
		return false
	}
	for _, key := range keys {
		if v := n.get(key); v.empty() || v.text == "false" {
			continue
		} else if refuse || key == "x-warden" {
			c.fail(v, "cannot be set on an external object", "remove this key or external")
		} else {
			c.warn(v, "has no effect on an external object", removeHint)
		}
	}
	return true
}

func (c *converter) network(key string, n *node) *Network {
	o := originOf(key, n)
	o.from("Name", n.get("name"))
	result := &Network{Origin: o, Spec: network.CreateRequest{Name: c.nameOf("networks", key)}}
	if result.External = c.external(n, false, "driver_opts", "ipam", "internal", "labels", "enable_ipv6", "x-warden"); result.External {
		return result
	}
	spec := &result.Spec
	spec.Labels = c.labels(o, "Labels", n.get("labels"))
	c.labelZones(o, spec.Labels, "networks", n)
	spec.Driver = cmp.Or(o.from("Driver", n.get("driver")).str(), "overlay")
	spec.Options = o.pairs("Options", n.get("driver_opts"))
	spec.Internal = o.from("Internal", n.get("internal")).bool()
	spec.Attachable = o.from("Attachable", n.get("attachable")).bool()
	spec.EnableIPv4 = optional(o.from("EnableIPv4", n.get("enable_ipv4")), (*node).bool)
	spec.EnableIPv6 = optional(o.from("EnableIPv6", n.get("enable_ipv6")), (*node).bool)
	ipam := o.from("IPAM", n.get("ipam"))
	if ipam.get("driver").empty() && ipam.get("config").empty() && ipam.get("options").empty() {
		return result
	}
	spec.IPAM = &network.IPAM{Driver: o.from("IPAM.Driver", ipam.get("driver")).str(), Options: o.pairs("IPAM.Options", ipam.get("options"))}
	for _, pool := range o.from("IPAM.Config", ipam.get("config")).list() {
		subnet, err := netip.ParsePrefix(pool.get("subnet").str())
		if v := pool.get("subnet"); err != nil && !v.empty() {
			c.fail(v, v.shown()+" is not a subnet", "write an address and a length, such as 10.9.0.0/24")
			continue
		}
		o.from(o.item("IPAM.Config", len(spec.IPAM.Config), pool)+".Subnet", pool.get("subnet"))
		spec.IPAM.Config = append(spec.IPAM.Config, network.IPAMConfig{Subnet: subnet})
	}
	return result
}

func (c *converter) secret(key string, n *node) *Secret {
	s := &Secret{Origin: originOf(key, n)}
	if s.Spec.Annotations, s.Spec.Templating, s.External = c.fileObject("secrets", s.Origin, n); s.External {
		return s
	}
	s.Generate = c.recipe(s.Origin, n)
	if c.renewal(s, n); s.Generate != nil {
		s.Spec.Templating = nil // A template driver was reported already.
		return s
	}
	if driver := s.from("Driver", n.get("driver")); !driver.empty() {
		s.Spec.Driver = &swarm.Driver{Name: driver.text, Options: s.pairs("Driver.Options", n.get("driver_opts"))}
		if file := n.get("file"); file != nil {
			c.fail(file, "contradicts the key driver", "remove one of them")
		}
		return s
	}
	if options := n.get("driver_opts"); !options.empty() {
		c.warn(options, "has no effect without a driver", removeHint)
	}
	if !s.Made || n.get("file") != nil || n.get("environment") != nil {
		s.Spec.Data = c.data("secret", s.Origin, n, warden.SecretBytesMax, "file", "environment")
	}
	return s
}

func (c *converter) config(key string, n *node) *Config {
	s := &Config{Origin: originOf(key, n)}
	if s.Spec.Annotations, s.Spec.Templating, s.External = c.fileObject("configs", s.Origin, n); !s.External {
		s.Spec.Data = c.data("config", s.Origin, n, warden.ConfigBytesMax, "file", "environment", "content")
	}
	return s
}

// fileObject returns what secrets and configs have in common.
func (c *converter) fileObject(section string, o Origin, n *node) (a swarm.Annotations, templating *swarm.Driver, external bool) {
	o.from("Name", n.get("name"))
	a.Name = c.nameOf(section, o.Key)
	if c.external(n, false, "file", "environment", "content", "driver", "labels", "template_driver", "x-warden") {
		return a, nil, true
	}
	a.Labels = c.labels(o, "Labels", n.get("labels"))
	c.labelZones(o, a.Labels, section, n)
	if driver := o.from("Templating", n.get("template_driver")); !driver.empty() {
		templating = &swarm.Driver{Name: driver.text}
	}
	return a, templating, false
}

// data returns the value of a secret or config, byte for byte. After an error it returns a
// stand-in, so that the caller's checks do not report an empty value as well.
func (c *converter) data(noun string, o Origin, n *node, limit int, sources ...string) []byte {
	standIn := []byte("unread")
	given := slices.DeleteFunc(slices.Clone(sources), func(key string) bool { return n.get(key) == nil })
	if slices.ContainsFunc(sources, func(key string) bool { return c.failedAt(n, key) }) || c.failedAt(n, "external") {
		return standIn
	}
	if len(given) != 1 {
		c.fail(n, "needs exactly one of the keys "+strings.Join(sources, ", "), "say where the value comes from, or write external: true")
		return standIn
	}
	source := o.from("Data", n.get(given[0]))
	switch given[0] {
	case "file":
		if data, ok := c.readNamed(source, limit); ok {
			return c.proofreadData(source, data)
		}
	case "environment":
		if value, set := c.scopes[source].vars.lookup(source.text); !set {
			c.fail(source, source.shown()+" names no variable that is set", "set the variable; this key takes the name of the variable, without $")
		} else if c.spend(source, 0, len(value)) {
			c.warnOfCut(source, noun)
			return c.proofreadData(source, []byte(value))
		}
	default:
		return []byte(source.text)
	}
	return standIn
}
