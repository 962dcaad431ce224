package quota

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Records gives the owners of versions and address blocks, and the reverse.
type Records interface {
	File(id string) *api.Secret
	SecretVersions(fileID string) []*api.SecretVersion
	Network(id string) *api.Network
	BlocksByNetwork(id string) []*api.AddressBlock
}

// Ledger has the use of every zone. The zero value is empty. A copy of a Ledger does not see later
// changes of the original.
type Ledger struct {
	accounts []*account // sorted by zone; the slice and the accounts are never changed
}

type account struct {
	zone string
	charge
}

var emptyAccount account

func (l Ledger) find(zone string) (int, bool) {
	return slices.BinarySearchFunc(l.accounts, zone, func(a *account, zone string) int { return strings.Compare(a.zone, zone) })
}

func (l Ledger) account(zone string) *account {
	if i, ok := l.find(zone); ok {
		return l.accounts[i]
	}
	return &emptyAccount
}

// Used returns how much of a resource the zone uses.
func (l Ledger) Used(zone string, r Resource) int64 {
	a := l.account(zone)
	return a.on(a.nodes, r)
}

// Report returns all quotas of the zone. A nil zone stands for the secrets and configs without
// zones.
func (l Ledger) Report(c *api.Cluster, z *api.Zone) (uses []*api.QuotaUse) {
	for i, name := range Names {
		u := &api.QuotaUse{Zone: z.GetName(), Name: name, Used: l.Used(z.GetName(), Resource(i))}
		if limit := Limit(c, z, Resource(i)); limit != None {
			u.Limit = &limit
		}
		uses = append(uses, u)
	}
	return uses
}

// Put books the change of a record from old to next. Either may be nil, and records may come in any
// order. in must hold next. The cost does not depend on the number of records, unless a secret,
// config or network changes its zones: then its versions or blocks move along.
func (l *Ledger) Put(old, next any, in Records) {
	either := next
	if next == nil {
		either = old
	}
	switch r := either.(type) {
	case *api.Service:
		l.putService(as[*api.Service](old), as[*api.Service](next))
	case *api.Node:
		if was, is := as[*api.Node](old), as[*api.Node](next); was == nil || is == nil || was.Zone != is.Zone {
			l.moveNode(was, -1)
			l.moveNode(is, 1)
		}
	case *api.Secret:
		l.replace(costOf(old, in), costOf(next, in))
		if was, is := Payers(as[*api.Secret](old)), Payers(as[*api.Secret](next)); !slices.Equal(was, is) {
			sum := int64(0)
			for _, v := range in.SecretVersions(r.Id) {
				sum += VersionBytes(v)
			}
			l.replace(cost{was, Stored, sum}, cost{is, Stored, sum})
		}
	case *api.Network:
		l.replace(costOf(old, in), costOf(next, in))
		if was, is := as[*api.Network](old).GetZones(), as[*api.Network](next).GetZones(); !slices.Equal(was, is) {
			sum := int64(0)
			for _, b := range in.BlocksByNetwork(r.Id) {
				sum += costOf(b, in).amount
			}
			l.replace(cost{was, Addresses, sum}, cost{is, Addresses, sum})
		}
	case *api.AddressBlock:
		if old == nil || next == nil { // A block never changes its size or its owner.
			l.replace(costOf(old, in), costOf(next, in))
		}
	case *api.SecretVersion, *api.Volume, *api.CharterItem:
		l.replace(costOf(old, in), costOf(next, in))
	}
}

func as[T any](record any) T {
	t, _ := record.(T)
	return t
}

func (l *Ledger) putService(old, next *api.Service) {
	switch {
	case old.GetSpec() != next.GetSpec():
		proto.Size(next.GetSpec()) // for sizeOf
	case old != nil && next != nil && old.Previous == next.Previous && old.QuotaPeak == next.QuotaPeak && mayReturn(old) == mayReturn(next):
		return
	}
	var was, is serviceBill
	was.fill(old)
	is.fill(next)
	if was.zone == is.zone {
		is.own.add(&was.own, -1)
	} else {
		l.book(&was.own, -1, was.zone)
	}
	l.book(&is.own, 1, is.zone)
	if was.left != "" || is.left != "" {
		l.book(&was.there, -1, was.left)
		l.book(&is.there, 1, is.left)
	}
}

func (l *Ledger) moveNode(n *api.Node, sign int64) {
	if n != nil {
		l.book(&charge{nodes: 1}, sign, n.Zone)
	}
}

func (l *Ledger) replace(was, is cost) {
	if was.resource == is.resource && slices.Equal(was.zones, is.zones) {
		is.amount, was.amount = is.amount-was.amount, 0
	}
	l.bookCost(was, -1)
	l.bookCost(is, 1)
}

func (l *Ledger) bookCost(c cost, sign int64) {
	if c.amount != 0 {
		var fixed charge
		fixed.fixed[c.resource] = c.amount
		l.book(&fixed, sign, c.zones...)
	}
}

// book adds the charge to each of the zones, or subtracts it if sign is -1.
func (l *Ledger) book(c *charge, sign int64, zones ...string) {
	if *c == (charge{}) || len(zones) == 0 {
		return
	}
	l.accounts = slices.Clone(l.accounts)
	for _, zone := range zones {
		i, ok := l.find(zone)
		if !ok {
			l.accounts = slices.Insert(l.accounts, i, &emptyAccount)
		}
		a := &account{zone, l.accounts[i].charge}
		a.add(c, sign)
		l.accounts[i] = a
		if a.charge == (charge{}) {
			l.accounts = slices.Delete(l.accounts, i, i+1)
		}
	}
}
