package stack

import (
	"context"
	"iter"
	"sync"

	"warden/api"
	"warden/servicespec"
)

// nodeCache lists the nodes of each zone once, however many new services the zone gets.
type nodeCache struct {
	from  servicespec.NodeLister
	zones sync.Map // from a zone's name to a func() ([]*api.Node, error)
}

// NodesOf implements servicespec.NodeLister.
func (c *nodeCache) NodesOf(ctx context.Context, zone string) iter.Seq2[*api.Node, error] {
	list, _ := c.zones.LoadOrStore(zone, sync.OnceValues(func() (nodes []*api.Node, _ error) {
		for n, err := range c.from.NodesOf(ctx, zone) {
			if err != nil {
				return nil, err
			}
			nodes = append(nodes, n)
		}
		return nodes, nil
	}))
	return func(yield func(*api.Node, error) bool) {
		nodes, err := list.(func() ([]*api.Node, error))()
		if err != nil {
			yield(nil, err)
		}
		for _, n := range nodes {
			if !yield(n, nil) {
				return
			}
		}
	}
}
