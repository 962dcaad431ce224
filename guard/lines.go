package guard

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// versionsMax bounds the listed versions of one secret or config.
const versionsMax = warden.SecretVersionsMax

// undoLog holds the functions that take back the changes of a refused entry.
type undoLog []func()

// set stores v under k if keep is true, and otherwise deletes k.
func set[K comparable, V any](undo *undoLog, m map[K]V, k K, v V, keep bool) {
	put := func(v V, keep bool) {
		if keep {
			m[k] = v
		} else {
			delete(m, k)
		}
	}
	old, had := m[k]
	*undo = append(*undo, func() { put(old, had) })
	put(v, keep)
}

// without returns a copy of the list that lacks the item.
func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(t T) bool { return t == item })
}

// changeLines makes all removals and additions of an entry, or none.
func (c *Charter) changeLines(e *api.CharterEntry) error {
	var undo undoLog
	err := cmp.Or(c.changeNetworks(&undo, e), c.changeValues(&undo, e), c.changeOrders(&undo, e), c.changeVolumes(&undo, e))
	if err != nil {
		for _, f := range slices.Backward(undo) {
			f()
		}
	}
	return err
}

func (c *Charter) changeNetworks(undo *undoLog, e *api.CharterEntry) error {
	for _, n := range e.Remove.GetNetworks() {
		if !proto.Equal(c.networks[n.Name], n) {
			return invalid("the entry removes network %q, which is not listed", warden.Clip(n.Name))
		}
		set(undo, c.networks, n.Name, nil, false)
	}
	for _, n := range e.Add.GetNetworks() {
		if err := warden.CheckNameAnyCase("network", n.Name); err != nil {
			return err
		}
		if err := checkPrefix("subnet", n.Subnet); err != nil && n.Subnet != "" {
			return err
		}
		if c.networks[n.Name] != nil {
			return invalid("network %s is already listed", n.Name)
		}
		set(undo, c.networks, n.Name, n, true)
	}
	return nil
}

func (c *Charter) changeValues(undo *undoLog, e *api.CharterEntry) error {
	for _, v := range e.Remove.GetValues() {
		listed := c.Value(v.Config, v.Name, v.Version)
		if !proto.Equal(listed, v) {
			return invalid("the entry removes version %d of %s %q, which is not listed", v.Version, Noun(v.Config), warden.Clip(v.Name))
		}
		rest := without(c.values[nameOf(v)], listed)
		set(undo, c.values, nameOf(v), rest, len(rest) > 0)
	}
	for _, v := range e.Add.GetValues() {
		noun, older := Noun(v.Config), c.values[nameOf(v)]
		switch err := warden.CheckNameAnyCase(noun, v.Name); {
		case err != nil:
			return err
		case len(v.Hash) != len(Hash{}):
			return invalid("the hash of %s %s is malformed", noun, v.Name)
		case v.Version <= c.Value(v.Config, v.Name, 0).GetVersion():
			return invalid("version %d of %s %s is not newer than the listed versions", v.Version, noun, v.Name)
		case len(older) >= versionsMax:
			return c.tidyFirst(tooLarge("%s %s already has %d listed versions, which is the limit", noun, v.Name, versionsMax))
		}
		set(undo, c.values, nameOf(v), append(slices.Clip(older), v), true)
	}
	return nil
}

// changeOrders lets an entry remove an order and add it again. The order then keeps its spec, and
// becomes the newest order of its service.
func (c *Charter) changeOrders(undo *undoLog, e *api.CharterEntry) error {
	removed, size := map[Hash]*Order{}, c.specsBytes
	*undo = append(*undo, func() { c.specsBytes = size })
	for _, line := range e.Remove.GetOrders() {
		o := c.byHash[HashOf(line.Hash)]
		if o == nil || o.Service != line.Service {
			return invalid("the entry removes an order of service %q that is not listed", warden.Clip(line.Service))
		}
		rest := without(c.orders[o.Service], o.Hash)
		set(undo, c.orders, o.Service, rest, len(rest) > 0)
		set(undo, c.byHash, o.Hash, nil, false)
		removed[o.Hash] = o
		c.specsBytes -= len(o.Encoded)
	}
	for _, line := range e.Add.GetOrders() {
		h, older := HashOf(line.Hash), c.orders[line.Service]
		switch err := warden.CheckNameAnyCase("service", line.Service); {
		case err != nil:
			return err
		case h == Hash{}:
			return invalid("the hash of an order of service %s is malformed", line.Service)
		case c.byHash[h] != nil:
			return invalid("order %s is already listed", h.Short())
		case len(older) >= ordersMax:
			return c.tidyFirst(tooLarge("service %s already has %d listed orders, which is the limit", line.Service, ordersMax))
		}
		o := &Order{Service: line.Service, Hash: h, Err: errNoSpec}
		if kept := removed[h]; kept != nil && kept.Service == line.Service {
			*o = *kept
		}
		o.uses = convert[api.Use](line.Uses)
		set(undo, c.orders, o.Service, append(slices.Clip(older), h), true)
		set(undo, c.byHash, h, o, true)
		c.specsBytes += len(o.Encoded)
	}
	return nil
}

func (c *Charter) tidyFirst(err error) error {
	return warden.Hint(err, "remove the unused orders and versions with `wardenctl zone tidy "+c.zone+"`")
}
