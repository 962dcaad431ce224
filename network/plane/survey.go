package plane

import (
	"cmp"
	"context"
	"net"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/network/tunnel"
)

const (
	surveyTime = 5 * time.Second // the pause between two rounds of the survey
	// surveyRounds is the number of consecutive rounds that must find a fault before the node
	// reports it. A handshake or a repair takes less time, and each report is written to the log.
	surveyRounds = 4
	suspectsMax  = 8 // how many peers a round pings at most
)

// A survey finds the faults for the node's report. Each round looks at the host, and pings the
// peers that failed last time and one more in turn. So its traffic does not grow with the cluster.
type survey struct {
	rounds map[string]int // the consecutive rounds that found each fault, by its peer or class
	last   string         // the peer whose turn it was
}

// due returns the peers that the next round pings. peers and the result are sorted.
func (s *survey) due(peers []string) []string {
	ids := slices.DeleteFunc(slices.Clone(peers), func(id string) bool { return s.rounds[id] == 0 })
	if len(peers) > 0 && len(ids) < suspectsMax {
		s.last = nextAfter(peers, s.last)
		ids = append(ids, s.last)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// lasting counts a round that has found these faults, and returns the ones to report.
func (s *survey) lasting(found []*api.NetworkFinding) (lasting []*api.NetworkFinding) {
	rounds := map[string]int{}
	for _, f := range s.withFewDropped(found) {
		key := cmp.Or(f.GetPeerId(), f.GetClass())
		if rounds[key] = s.rounds[key] + 1; rounds[key] >= surveyRounds && len(lasting) < api.NetworkFindingsMax {
			lasting = append(lasting, f)
		}
	}
	s.rounds = rounds
	return lasting
}

// withFewDropped keeps only the oldest findings about peers that merely ignore pings. Hardened
// hosts do that for good, and would otherwise leave no room for a peer with a worse fault.
func (s *survey) withFewDropped(found []*api.NetworkFinding) []*api.NetworkFinding {
	mild := slices.DeleteFunc(slices.Clone(found), func(f *api.NetworkFinding) bool { return f.GetClass() != api.FindingDropped })
	slices.SortStableFunc(mild, func(a, b *api.NetworkFinding) int { return s.rounds[b.PeerId] - s.rounds[a.PeerId] })
	spare := mild[min(len(mild), suspectsMax/2):]
	return slices.DeleteFunc(found, func(f *api.NetworkFinding) bool { return slices.Contains(spare, f) })
}

// survey runs rounds until ctx ends.
func (rc *reconciler) survey(ctx context.Context) {
	// Each node begins at another peer, so that some node soon notices a peer's fault.
	s := &survey{last: warden.NewID()}
	for warden.Sleep(ctx, surveyTime) {
		faults := s.lasting(rc.surveyRound(ctx, s))
		rc.mu.Lock()
		if len(faults) != len(rc.faults) {
			rc.call() // each look reports the faults
		}
		rc.faults = faults
		rc.mu.Unlock()
	}
}

// surveyRound returns the present faults. A long report is truncated, so the host's faults follow
// those of peers. Overlapping routes matter least, and come last.
func (rc *reconciler) surveyRound(ctx context.Context, s *survey) []*api.NetworkFinding {
	if !rc.opened() {
		return nil
	}
	rc.mu.Lock()
	// A peer without a ready task may be down, or may not have opened its tunnel yet.
	peers, found := nodesWith(rc.believed(), (*api.TaskEndpoint).GetReady), rc.unprotected()
	rc.mu.Unlock()
	for _, f := range found {
		f.Class = api.FindingUnprotected
	}
	host := rc.hostFaults(crowding)
	if !slices.ContainsFunc(host, isDiverted) {
		found = append(found, testAll(s.due(peers), func(id string) *api.NetworkFinding { return rc.ping(ctx, id) })...)
	}
	return append(found, host...)
}

// ping is like way, but it forces no handshake, and it sends one packet if the tunnel works.
func (rc *reconciler) ping(ctx context.Context, id string) *api.NetworkFinding {
	rc.mu.Lock()
	gateway := rc.believed().Peers().Peers[id].GetAddress()
	rc.mu.Unlock()
	device, err := net.InterfaceByName(rc.made.tunnel.Way(id))
	switch {
	case err != nil:
		return &api.NetworkFinding{Class: "no-tunnel", PeerId: id, Text: "this node has no tunnel to node " + id}
	case echo(ctx, "", gateway, min(device.MTU, tunnel.UsualMTU), echoTries):
		return nil
	case !echo(ctx, "", gateway, 0, echoTries):
		return cmp.Or(rc.made.tunnel.Silence(id), dropped(id))
	case echo(ctx, "", gateway, min(device.MTU, tunnel.UsualMTU), echoTries):
		return nil // the tunnel has just come back
	}
	return &api.NetworkFinding{Class: api.FindingLarge, PeerId: id, Hint: sameMTU,
		Text: "large packets are lost on the way to node " + id + " or back"}
}
