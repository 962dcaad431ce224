package guard

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Draft collects the changes of the next entry. Charter.Review checks the result.
type Draft struct {
	base          *Charter
	entry         *api.CharterEntry
	specs, values [][]byte
}

// Draft starts the entry that follows the charter's newest entry.
func (c *Charter) Draft() *Draft {
	previous := c.Pin()
	if c.Length() == 0 {
		rand.Read(previous[:])
	}
	return &Draft{base: c, entry: &api.CharterEntry{Zone: c.zone, Number: c.Length() + 1, Previous: previous[:], Remove: &api.CharterLines{}, Add: &api.CharterLines{}}}
}

// Empty reports whether the draft changes nothing.
func (d *Draft) Empty() bool {
	return d.entry.Rules == nil && !hasLines(d.entry)
}

// SetRules replaces the zone's rules, unless they are the same.
func (d *Draft) SetRules(rules *api.CharterRules) {
	if !proto.Equal(rules, d.base.rules) {
		d.entry.Rules = rules
	}
}

// AddNetwork lists a network.
func (d *Draft) AddNetwork(n *api.NetworkLine) { addOnce(&d.entry.Add.Networks, n) }

// RemoveNetwork removes a listed network.
func (d *Draft) RemoveNetwork(n *api.NetworkLine) { addOnce(&d.entry.Remove.Networks, n) }

// RemoveValue removes a listed version of a secret or config.
func (d *Draft) RemoveValue(v *api.ValueLine) { addOnce(&d.entry.Remove.Values, v) }

// RemoveOrder removes a listed order.
func (d *Draft) RemoveOrder(o *Order) { addOnce(&d.entry.Remove.Orders, o.Line()) }

func addOnce[T proto.Message](lines *[]T, line T) {
	if !slices.ContainsFunc(*lines, func(t T) bool { return proto.Equal(t, line) }) {
		*lines = append(*lines, line)
	}
}

// AddValue lists the next version of a secret or config, and fills in the line's version and hash.
// It returns what managers store: a secret's ciphertext, or a config's content.
func (d *Draft) AddValue(line *api.ValueLine, plaintext []byte) (stored []byte, err error) {
	if len(plaintext) == 0 {
		return nil, invalid("the value of %s %s is empty", Noun(line.Config), line.Name)
	}
	if line.Templated {
		if err := cmp.Or(taskspec.Template{Text: plaintext, Secret: !line.Config}.Check(), taskspec.CheckNoIDs(plaintext, true)); err != nil {
			return nil, warden.Wrap(Noun(line.Config)+" "+line.Name, err)
		}
	}
	line.Version = d.base.Value(line.Config, line.Name, 0).GetVersion() + 1
	if line.Config {
		stored = bytes.Clone(plaintext)
	} else {
		stored, err = seal(d.base.zone, d.base.rules.GetKey(), line, plaintext)
		if err != nil {
			return nil, warden.Wrap("sealing secret "+line.Name, err)
		}
	}
	line.Hash = Sum(stored).Bytes()
	d.AddStored(line, stored)
	return stored, nil
}

// AddStored lists a version that is already sealed, such as one from an earlier charter.
func (d *Draft) AddStored(line *api.ValueLine, stored []byte) {
	d.entry.Add.Values, d.values = append(d.entry.Add.Values, line), append(d.values, stored)
}

// AddOrder makes the spec the newest order of its service. The spec must have all its defaults.
// AddOrder changes nothing if the newest order already has this spec.
func (d *Draft) AddOrder(spec *api.ServiceSpec) (*Order, error) {
	spec = Unbound(spec)
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(spec)
	if err != nil {
		return nil, warden.Recode(warden.CodeInvalid, "service "+spec.Name, err)
	}
	parsed, err := parseSpec(d.base.zone, spec.Name, encoded)
	if err != nil {
		return nil, warden.Wrap("service "+spec.Name, err)
	}
	o := &Order{Service: spec.Name, Hash: Sum(encoded), Encoded: encoded, Spec: parsed}
	listed := d.base.Orders(spec.Name)
	if i := slices.IndexFunc(listed, func(l *Order) bool { return l.Hash == o.Hash || proto.Equal(l.Spec, spec) }); i == 0 {
		return listed[0], nil
	} else if i > 0 {
		d.RemoveOrder(listed[i])
	}
	line := o.Line()
	if cmp.Or(d.entry.Rules, d.base.rules).GetTaskPolicy().Protected(spec.Name) != nil {
		o.uses = spec.Task.Uses(spec.Name)
		line.Uses = convert[string](o.uses)
	}
	d.entry.Add.Orders, d.specs = append(d.entry.Add.Orders, line), append(d.specs, o.Encoded)
	return o, nil
}

// Propose returns the entry without signatures. Errors: CodeInvalid for text that is not UTF-8.
func (d *Draft) Propose(now time.Time) (*api.Proposal, error) {
	d.entry.TimeNs = now.UnixNano()
	body, err := proto.MarshalOptions{Deterministic: true}.Marshal(d.entry)
	if err != nil {
		return nil, warden.Recode(warden.CodeInvalid, "encoding the entry", err)
	}
	return &api.Proposal{Entry: &api.SignedEntry{Body: body}, Specs: d.specs, Values: d.values}, nil
}
