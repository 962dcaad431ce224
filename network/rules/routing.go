package rules

import (
	"github.com/vishvananda/netlink"
	"warden/internal/netdump"
)

// routing is a handle for the kernel's devices and routes. It reads a list again if another program
// changed the list during the dump. Docker changes these lists whenever a container starts.
type routing struct{ *netlink.Handle }

func (r routing) LinkList() ([]netlink.Link, error) { return netdump.Whole(r.Handle.LinkList) }

func (r routing) NeighList(index, family int) ([]netlink.Neigh, error) {
	return netdump.Whole(func() ([]netlink.Neigh, error) { return r.Handle.NeighList(index, family) })
}

func (r routing) RuleList(family int) ([]netlink.Rule, error) {
	return netdump.Whole(func() ([]netlink.Rule, error) { return r.Handle.RuleList(family) })
}

func (r routing) RouteListFiltered(family int, filter *netlink.Route, mask uint64) ([]netlink.Route, error) {
	return netdump.Whole(func() ([]netlink.Route, error) { return r.Handle.RouteListFiltered(family, filter, mask) })
}
