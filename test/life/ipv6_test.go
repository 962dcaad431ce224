package life

import (
	"math/rand/v2"
	"time"

	"warden/test/bed"
)

// allowIPv6 turns IPv6 on in both zones. It adds no excuse, so no task may end and no call may
// fail. From then on, the client also calls web and pay over IPv6 at each of their nodes, and the
// calls of probe to the IPv6 bait reach the egress list.
var allowIPv6 = event{"allow IPv6", func(s *story, _ *rand.Rand) (end func()) {
	for _, v := range []*service{web, pay} {
		s.note("event: zone %s allows IPv6", v.zone)
		s.must(s.as(admin, "zone", "update", "--ipv6", "allow", v.zone))
		for _, m := range s.members(v.zone) {
			r := &route{service: v, via: m, family: bed.IPv6, answered: map[string]time.Time{}}
			s.must("", within(settleTime, func() error {
				_, err := s.ask(r, 0)
				return err
			}))
			s.seen.change(func() { s.seen.routes = append(s.seen.routes, r) })
			s.every(callPace, func() { s.call(r) })
		}
	}
	return nil
}}
