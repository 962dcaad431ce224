package history

import (
	"context"
	"sync"

	"warden/api"
)

// raceForQuota limits the zone's services, creates two through two managers at once, and reads the
// use.
func (c *client) raceForQuota(at *member, zone string) bool {
	if _, sent := c.declare(at, zone); !sent {
		return false
	}
	most := 1 + c.rand.Int64N(3)
	c.record("zone/"+zone, call{Verb: "limit", Number: uint64(most)}, patience, func(ctx context.Context) (uint64, any, error) {
		_, err := at.control.UpdateZone(ctx, &api.UpdateZoneRequest{Reference: zone, Quotas: &api.QuotaChange{Set: map[string]int64{"services": most}}})
		return 0, nil, err
	})
	var both sync.WaitGroup
	for _, at := range []*member{at, c.managers[c.rand.IntN(len(c.managers))]} {
		other := c.reader()
		both.Go(func() { other.bind(at, zone, false) })
	}
	both.Wait()
	return c.readZone(at, zone)
}
