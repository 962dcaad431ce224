package guard

import (
	"slices"

	"warden/api"
)

// This file compares the managers' records with a charter. Signers can remove an object and give
// its name to a new one. Managers that have missed both entries still have the earlier object.

// ListsNetwork reports whether the charter lists the network with its subnet and its isolation.
func (c *Charter) ListsNetwork(n *api.Network) bool {
	line := c.Network(n.GetName())
	return line != nil && line.Subnet == n.Subnet && line.Internal == n.Internal
}

// Supersedes reports whether the charter lists another secret or config under the record's name, so
// that no rotation can make the record match. differs reports whether the record has the line's
// version with another value. Supersedes returns the first error of differs.
func (c *Charter) Supersedes(s *api.Secret, differs func(*api.ValueLine) (bool, error)) (bool, error) {
	last := c.Value(s.GetConfig(), s.GetName(), 0)
	if last == nil {
		return false, nil
	}
	if last.Version < s.CurrentVersion || last.Templated != (s.TemplateDriver != "") {
		return true, nil
	}
	for _, line := range slices.Backward(c.Versions(s.Config, s.Name)) {
		if other, err := differs(line); other || err != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// Newer reports whether a is a listed order that was signed after the listed order b of the same
// service. Either may be nil.
func (c *Charter) Newer(a, b *Order) bool {
	if a == nil || b == nil {
		return a != nil
	}
	signed := c.orders[a.Service]
	return slices.Index(signed, a.Hash) > slices.Index(signed, b.Hash)
}
