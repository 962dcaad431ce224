package api

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
)

// This file has the names and the published ports that a zone owns. All managers must reach the
// same result, so it may change only with a higher warden.ApplyVersion.

var prefixPattern = regexp.MustCompile(`^[a-z0-9][a-z0-9._-]*$`)

// ParseNamePrefix returns a prefix of names in its one spelling. It accepts capitals, and a * at
// the end. Errors: CodeInvalid.
func ParseNamePrefix(text string) (string, error) {
	prefix := strings.ToLower(strings.TrimSuffix(strings.TrimSpace(text), "*"))
	if len(prefix) > warden.NameMax || !prefixPattern.MatchString(prefix) {
		return "", warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%q is not the start of a name", warden.Clip(text)),
			fmt.Sprintf("use 1 to %d letters, digits, '.', '_' and '-', and begin with a letter or digit", warden.NameMax))
	}
	return prefix, nil
}

// ParseOwnedPorts parses PORT or FIRST-LAST. Errors: CodeInvalid.
func ParseOwnedPorts(text string) (*OwnedPorts, error) {
	first, last, isRange := strings.Cut(text, "-")
	if !isRange {
		last = first
	}
	a, errFirst := strconv.ParseUint(strings.TrimSpace(first), 10, 16)
	b, errLast := strconv.ParseUint(strings.TrimSpace(last), 10, 16)
	r := &OwnedPorts{First: uint32(a), Last: uint32(b)}
	if cmp.Or(errFirst, errLast, r.check()) != nil {
		return nil, errNoRange(text)
	}
	return r, nil
}

func errNoRange(text string) error {
	return warden.Errorf(warden.CodeInvalid, "", "%q is not a range of ports from 1 to 65535 without a protocol, such as 8000-8099",
		warden.Clip(text))
}

func (r *OwnedPorts) check() error {
	if r.GetFirst() == 0 || r.GetFirst() > r.GetLast() || r.GetLast() > math.MaxUint16 {
		return errNoRange(r.Text())
	}
	return nil
}

// Text formats the range as users type it.
func (r *OwnedPorts) Text() string {
	if r.GetFirst() == r.GetLast() {
		return fmt.Sprint(r.GetFirst())
	}
	return fmt.Sprintf("%d-%d", r.GetFirst(), r.GetLast())
}

// Changed returns o after the removals and then the additions, or nil if nothing is left. A removal
// may cut a part out of a range. Errors: CodeInvalid, CodeTooLarge.
func (o *Owned) Changed(remove, add *Owned) (*Owned, error) {
	if err := cmp.Or(remove.checkSize(), add.checkSize()); err != nil {
		return nil, err
	}
	next := &Owned{NamePrefixes: slices.Clone(o.GetNamePrefixes())}
	if err := changeList(&next.NamePrefixes, remove.GetNamePrefixes(), add.GetNamePrefixes(), ParseNamePrefix); err != nil {
		return nil, err
	}
	// Whether a port is owned can change only at these ports.
	var edges []uint32
	for _, r := range slices.Concat(o.GetPortRanges(), remove.GetPortRanges(), add.GetPortRanges()) {
		if err := r.check(); err != nil {
			return nil, err
		}
		edges = append(edges, r.First, r.Last+1)
	}
	slices.Sort(edges)
	var open *OwnedPorts
	for _, port := range edges {
		switch owned := o.HasPort(port) && !remove.HasPort(port) || add.HasPort(port); {
		case owned && open == nil:
			open = &OwnedPorts{First: port}
			next.PortRanges = append(next.PortRanges, open)
		case !owned && open != nil:
			open.Last, open = port-1, nil
		}
	}
	if proto.Size(next) == 0 {
		return nil, nil
	}
	return next, next.checkSize()
}

func (o *Owned) checkSize() error {
	if n := max(len(o.GetNamePrefixes()), len(o.GetPortRanges())); n > warden.OwnedMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d prefixes of names or ranges of ports; the limit is %d of each", n, warden.OwnedMax)
	}
	return nil
}

// Check refuses a value that Changed would not return. Errors: CodeInvalid, CodeTooLarge.
func (o *Owned) Check() error {
	spelled, err := new(Owned).Changed(nil, o)
	if err == nil && !proto.Equal(spelled, o) {
		return warden.Errorf(warden.CodeInvalid, "", "the zone's prefixes of names or ranges of ports are not in their one spelling")
	}
	return err
}

// HasName reports whether the name begins with one of the prefixes, in any case.
func (o *Owned) HasName(name string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(o.GetNamePrefixes(), func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// HasPort reports whether one of the ranges has the port.
func (o *Owned) HasPort(port uint32) bool {
	return slices.ContainsFunc(o.GetPortRanges(), func(r *OwnedPorts) bool { return r.GetFirst() <= port && port <= r.GetLast() })
}

// Overlap describes a prefix or a range of o that overlaps with one of other, or returns "".
func (o *Owned) Overlap(other *Owned) string {
	for _, prefix := range o.GetNamePrefixes() {
		if other.HasName(prefix) || slices.ContainsFunc(other.GetNamePrefixes(), func(p string) bool { return strings.HasPrefix(p, prefix) }) {
			return "the prefix " + prefix
		}
	}
	for _, r := range o.GetPortRanges() {
		if slices.ContainsFunc(other.GetPortRanges(), func(p *OwnedPorts) bool { return p.GetFirst() <= r.Last && r.First <= p.GetLast() }) {
			return "the range " + r.Text()
		}
	}
	return ""
}

// Choices yields the owned ports above after that the cluster may choose for a service, in rising
// order. It skips those below 1024, at which clients and hosts expect particular programs.
func (o *Owned) Choices(after uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for _, r := range o.GetPortRanges() {
			for port := max(r.GetFirst(), after+1, 1024); port <= min(r.GetLast(), math.MaxUint16); port++ {
				if !yield(port) {
					return
				}
			}
		}
	}
}

// StackLabel is the label that names the stack of a service, secret, config or network.
const StackLabel = "com.docker.stack.namespace"

// ImpliedJobLabel marks a service that a deploy treats as a job, because other services wait for it
// to complete. Package stack defines the label's value.
const ImpliedJobLabel = "warden.implied-job"

// IsImpliedJob reports whether the service has ImpliedJobLabel.
func (s *ServiceSpec) IsImpliedJob() bool {
	_, marked := s.GetLabels()[ImpliedJobLabel]
	return marked
}

// Taken is what one record takes of the names that all zones share.
type Taken struct {
	// Names has the record's name, its aliases, and "STACK_*" if it belongs to a stack.
	Names []string
	Zones []string // the zones of the record
}

// TakenBy returns the names of a service, secret, config or network. Other records take none, and
// neither do registry logins, whose names nobody chooses.
func TakenBy(record proto.Message) (t Taken) {
	var labels map[string]string
	switch r := record.(type) {
	case *Service:
		spec := r.GetSpec()
		t, labels = Taken{[]string{spec.GetName()}, []string{spec.GetTask().GetZone()}}, spec.GetLabels()
		for _, n := range spec.GetTask().GetNetwork().GetNetworks() {
			t.Names = append(t.Names, n.GetAliases()...)
		}
	case *Network:
		t, labels = Taken{[]string{r.GetName()}, r.GetZones()}, r.GetLabels()
	case *Secret:
		if r.GetLogin() == nil {
			t, labels = Taken{[]string{r.GetName()}, r.GetZones()}, r.GetLabels()
		}
	}
	if stack := labels[StackLabel]; stack != "" {
		t.Names = append(t.Names, stack+"_*")
	}
	return t
}

// From returns the names that z owns, unless the record belongs to z. A secret or config without
// zones may enter every zone, so it may have any name.
func (t Taken) From(z *Zone) (names []string) {
	for _, name := range t.Names {
		if len(t.Zones) > 0 && z.GetOwned().HasName(name) && !slices.Contains(t.Zones, z.GetName()) {
			names = append(names, name)
		}
	}
	return names
}

// TakesFrom reports whether z owns the published port, although the service is not in z and does
// not publish the port there.
func (s *Service) TakesFrom(z *Zone, p *PortConfig) bool {
	return z.GetOwned().HasPort(p.GetPublished()) && s.GetSpec().GetTask().GetZone() != z.GetName() && !slices.Contains(p.GetZones(), z.GetName())
}
