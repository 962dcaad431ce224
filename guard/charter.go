package guard

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"warden/api"
)

// Charter is the result of a chain: the rules and the lines that remain, with the specs of the
// orders. Only Append, AddSpec and Take change a Charter. To share one between goroutines, change a
// Clone and publish that. Callers must not modify the messages that a Charter returns.
type Charter struct {
	zone  string
	pins  []Hash
	rules *api.CharterRules

	// The slices in these maps are replaced and never modified, so clones can share them.
	networks map[string]*api.NetworkLine
	values   map[valueName][]*api.ValueLine // by rising version
	orders   map[string][]Hash              // by service, in the order of their signing
	byHash   map[Hash]*Order
	volumes  map[volumeName]*api.VolumeLine

	chainBytes, specsBytes int
}

type valueName struct {
	config bool
	name   string
}

func nameOf(v *api.ValueLine) valueName { return valueName{v.GetConfig(), v.GetName()} }

// New returns the charter of a zone before its first entry. That charter lists nothing.
func New(zone string) *Charter {
	return &Charter{zone: zone, networks: map[string]*api.NetworkLine{}, values: map[valueName][]*api.ValueLine{},
		orders: map[string][]Hash{}, byHash: map[Hash]*Order{}, volumes: map[volumeName]*api.VolumeLine{}}
}

// Clone returns an independent copy. The cost is linear in the number of lines.
func (c *Charter) Clone() *Charter {
	next := *c
	next.pins = slices.Clip(c.pins)
	next.networks, next.values, next.orders, next.byHash = maps.Clone(c.networks), maps.Clone(c.values), maps.Clone(c.orders), maps.Clone(c.byHash)
	next.volumes = maps.Clone(c.volumes)
	return &next
}

// Zone returns the name of the zone.
func (c *Charter) Zone() string { return c.zone }

// Length returns the number of entries in the chain.
func (c *Charter) Length() uint64 { return uint64(len(c.pins)) }

// Pin returns the pin of the newest entry, or the zero Hash.
func (c *Charter) Pin() Hash { return c.PinAt(c.Length()) }

// PinAt returns the pin of the entry with this number, or the zero Hash.
func (c *Charter) PinAt(number uint64) Hash {
	if number == 0 || number > c.Length() {
		return Hash{}
	}
	return c.pins[number-1]
}

// Contains reports whether an entry of the chain has the pin.
func (c *Charter) Contains(pin Hash) bool { return slices.Contains(c.pins, pin) }

// Rules returns what the owners have signed, or nil before the first entry.
func (c *Charter) Rules() *api.CharterRules { return c.rules }

// InPools reports whether the text is an address in one of the signed pools.
func (c *Charter) InPools(address string) bool {
	a, err := netip.ParseAddr(address)
	return err == nil && slices.ContainsFunc(c.rules.GetAddressPools(), func(pool string) bool { return netip.MustParsePrefix(pool).Contains(a) })
}

// Network returns the listed network with this name, or nil.
func (c *Charter) Network(name string) *api.NetworkLine { return c.networks[name] }

// Networks returns the listed networks, sorted by name.
func (c *Charter) Networks() []*api.NetworkLine {
	return slices.SortedFunc(maps.Values(c.networks), func(a, b *api.NetworkLine) int { return cmp.Compare(a.GetName(), b.GetName()) })
}

// Versions returns the listed versions of a secret or config, oldest first.
func (c *Charter) Versions(config bool, name string) []*api.ValueLine {
	return c.values[valueName{config, name}]
}

// Value returns one listed version of a secret or config, or nil. Version 0 means the newest.
func (c *Charter) Value(config bool, name string, version uint64) *api.ValueLine {
	for _, v := range slices.Backward(c.Versions(config, name)) {
		if version == 0 || v.GetVersion() == version {
			return v
		}
	}
	return nil
}

// Values returns all listed versions, sorted by kind, name and version.
func (c *Charter) Values() []*api.ValueLine {
	all := slices.Concat(slices.Collect(maps.Values(c.values))...)
	slices.SortFunc(all, func(a, b *api.ValueLine) int {
		return cmp.Or(cmp.Compare(Noun(a.GetConfig()), Noun(b.GetConfig())), cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetVersion(), b.GetVersion()))
	})
	return all
}

// Noun returns "config" or "secret".
func Noun(config bool) string {
	if config {
		return "config"
	}
	return "secret"
}

// Services returns the sorted names of the services that have an order.
func (c *Charter) Services() []string { return slices.Sorted(maps.Keys(c.orders)) }

// Orders returns the listed orders of a service, newest first.
func (c *Charter) Orders(service string) []*Order {
	var all []*Order
	for _, h := range slices.Backward(c.orders[service]) {
		all = append(all, c.byHash[h])
	}
	return all
}

// AllOrders returns the listed orders, sorted by service, and newest first for each service.
func (c *Charter) AllOrders() (all []*Order) {
	for _, service := range c.Services() {
		all = append(all, c.Orders(service)...)
	}
	return all
}

// Order returns the listed order with this hash, or nil.
func (c *Charter) Order(h Hash) *Order { return c.byHash[h] }

// Progress says how long the chain is, and which specs AddSpec has not yet received.
func (c *Charter) Progress() *api.CharterProgress {
	p := &api.CharterProgress{Length: c.Length()}
	if p.Length > 0 {
		p.Pin = c.Pin().Bytes()
	}
	for h, o := range c.byHash {
		if o.Encoded == nil && len(p.MissingSpecs) < missingMax {
			p.MissingSpecs = append(p.MissingSpecs, h.Bytes())
		}
	}
	slices.SortFunc(p.MissingSpecs, slices.Compare)
	return p
}
