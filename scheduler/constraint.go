package scheduler

import (
	"fmt"
	"net/netip"
	"strings"

	"warden"
)

const (
	ipKey       = "node.ip"
	nodeLabel   = "node.labels."
	engineLabel = "engine.labels."

	constraintHint = "write KEY==VALUE or KEY!=VALUE, where KEY is node.id, node.hostname, node.role, node.ip, " +
		"node.platform.os, node.platform.arch, node.labels.NAME or engine.labels.NAME"
)

// Constraint is one condition on a node, such as node.labels.disk==ssd. The zero value matches no
// node. Constraints can be compared with ==.
type Constraint struct {
	key    string
	value  string
	prefix netip.Prefix // set only for the key node.ip
	not    bool
}

// ParseConstraint parses KEY==VALUE or KEY!=VALUE, and is the inverse of String. Spaces around the
// key and the value are ignored.
//
// Host names, roles, operating systems and architectures are case-insensitive. x86_64 is the same
// as amd64, and aarch64 is the same as arm64. The value of node.ip is an address or a prefix in
// CIDR notation. Keys and all other values must match exactly. A node that lacks the label or has
// no address fails == and passes !=.
//
// The error is CodeInvalid if the key or the operator is unknown, if the value is empty,
// unprintable or impossible for the key, or if s is longer than warden.ConstraintMax bytes.
func ParseConstraint(s string) (Constraint, error) {
	c, err := parseConstraint(s)
	if err != nil {
		return Constraint{}, err
	}
	return c, nil
}

func parseConstraint(s string) (c Constraint, err error) {
	if len(s) > warden.ConstraintMax {
		return c, warden.Hint(warden.Errorf(warden.CodeInvalid, "parsing constraint", "it has %d bytes", len(s)),
			fmt.Sprintf("a constraint has at most %d bytes", warden.ConstraintMax))
	}
	at := strings.IndexAny(s, "=!")
	if at < 0 || at+1 >= len(s) || s[at+1] != '=' {
		return c, refuse(constraintHint, "%q has no operator == or !=", s)
	}
	c.not = s[at] == '!'
	c.key, c.value = strings.Trim(s[:at], " "), strings.Trim(s[at+2:], " ")
	switch {
	case c.key == "":
		return c, refuse(constraintHint, "%q has no key", s)
	case c.value == "":
		return c, refuse(constraintHint, "%q has no value", s)
	case c.value[0] == '=':
		return c, refuse(constraintHint, "the operator in %q is neither == nor !=", s)
	case !warden.Printable(c.value):
		return c, refuse(constraintHint, "%q has unprintable characters in its value", s)
	}
	return c, c.check(s)
}

// check validates the value for the constraint's key and converts the value to its canonical form.
func (c *Constraint) check(s string) error {
	switch c.key {
	case "node.id":
		if !warden.ValidID(c.value) {
			return refuse("use the whole ID, as `wardenctl node ls` prints it", "the value in %q is not a node ID", s)
		}
	case "node.hostname":
	case "node.platform.os":
		c.value = strings.ToLower(c.value)
	case "node.platform.arch":
		c.value = arch(c.value)
	case "node.role":
		if c.value = strings.ToLower(c.value); c.value != "manager" && c.value != "worker" {
			return refuse("use manager or worker", "the role in %q is unknown", s)
		}
	case ipKey:
		return c.checkIP(s)
	default:
		name, ok := strings.CutPrefix(c.key, nodeLabel)
		if !ok {
			name, ok = strings.CutPrefix(c.key, engineLabel)
		}
		if !ok {
			return refuse(constraintHint, "%q has an unknown key", s)
		}
		if name == "" || len(name) > warden.LabelKeyMax || strings.Contains(name, " ") || !warden.Printable(name) {
			return refuse(constraintHint, "%q has no valid label name", s)
		}
	}
	return nil
}

func (c *Constraint) checkIP(s string) error {
	if a, err := netip.ParseAddr(c.value); err == nil && a.Zone() == "" {
		a = a.Unmap()
		c.prefix, c.value = netip.PrefixFrom(a, a.BitLen()), a.String()
		return nil
	}
	p, err := netip.ParsePrefix(c.value)
	if err != nil || p.Addr().Is4In6() {
		return refuse("use an address such as 10.0.0.7 or a prefix such as 10.0.0.0/8", "the value in %q is neither an address nor a prefix", s)
	}
	if p != p.Masked() {
		return refuse("use "+p.Masked().String()+" for the whole network", "the address in %q has bits set after the prefix", s)
	}
	c.prefix, c.value = p, p.String()
	return nil
}

// String returns the canonical form of the constraint. It is the inverse of ParseConstraint.
func (c Constraint) String() string {
	if c.not {
		return c.key + "!=" + c.value
	}
	return c.key + "==" + c.value
}

// Equal reports whether c and other are the same condition. Unlike ==, it ignores the letter case
// of host names.
func (c Constraint) Equal(other Constraint) bool {
	return c.key == other.key && c.not == other.not && c.wanted() == other.wanted()
}

// Matches reports whether the node meets the constraint.
func (c Constraint) Matches(n Node) bool { return c.matches(&n) }

func (c *Constraint) matches(n *Node) bool {
	switch c.key {
	case "":
		return false
	case ipKey:
		return c.prefix.Contains(address(n)) != c.not
	}
	v, ok := value(n, c.key)
	return (ok && v == c.wanted()) != c.not
}

// wanted returns the constraint's value in the form that the function value returns for a matching
// node.
func (c *Constraint) wanted() string {
	// c.value keeps the case that the user typed, because a leader that runs Warden's first release
	// compares host names case-sensitively.
	if c.key == "node.hostname" {
		return strings.ToLower(c.value)
	}
	return c.value
}

// value returns the node's value for a constraint key, in canonical form. The second result is
// false if the node lacks the label.
func value(n *Node, key string) (string, bool) {
	switch key {
	case "node.id":
		return n.ID, true
	case ipKey:
		return address(n).String(), true
	case "node.hostname":
		return strings.ToLower(n.Hostname), true
	case "node.role":
		return n.Role, true
	case "node.platform.os":
		return strings.ToLower(n.OS), true
	case "node.platform.arch":
		return arch(n.Arch), true
	}
	if name, ok := strings.CutPrefix(key, engineLabel); ok {
		v, ok := n.EngineLabels[name]
		return v, ok
	}
	v, ok := n.Labels[strings.TrimPrefix(key, nodeLabel)]
	return v, ok
}

// address returns the node's IP address. If the node has none, it returns the zero Addr, which no
// prefix contains.
func address(n *Node) netip.Addr {
	a, err := netip.ParseAddr(n.IP)
	if err != nil {
		return netip.Addr{}
	}
	return a.Unmap().WithZone("")
}

// arch returns Go's name for an architecture. Nodes report their architecture under that name.
func arch(s string) string {
	s = strings.ToLower(s)
	switch s {
	case "x86_64", "x86-64":
		return "amd64"
	case "aarch64":
		return "arm64"
	}
	return s
}

// Platform returns the canonical name of an operating system and architecture, such as
// "linux/amd64".
func Platform(system, architecture string) string {
	return strings.ToLower(system) + "/" + arch(architecture)
}

func refuse(hint, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "parsing constraint", format, args...), hint)
}
