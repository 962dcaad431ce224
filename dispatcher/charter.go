package dispatcher

import (
	"context"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/store"
)

// charterRoundsMax bounds the calls with which one node gets a charter. The largest charter needs
// about half as many.
const charterRoundsMax = 1024

// sendCharter gives a node of a guarded zone the charter that the view holds. A node that refuses
// the charter keeps its session, so that `zone verify` can show the reason. Any other failure is an
// error, because the node would reject the tasks that depend on the new entries.
func (p *pusher) sendCharter(ctx context.Context, view *store.View) error {
	zone := view.Zone(p.s.peer.Zone)
	if zone.GetGuard() == nil || zone.Meta.Index == p.chartered {
		return nil
	}
	part := &api.CharterPart{}
	for range charterRoundsMax {
		call, cancel := context.WithTimeout(ctx, ackTimeout)
		has, err := p.s.client.Charter(call, part, recvMax(guard.PartBytes))
		cancel()
		if err = api.FromError(err); api.Transient(err) || warden.CodeOf(err) == warden.CodeInternal {
			return warden.Wrap("sending the charter", err)
		}
		if err != nil { // The next push tries again.
			p.s.d.cfg.Logger.Warn("could not send the charter", "node_id", p.s.peer.NodeID, "error", err)
			return nil
		}
		if has.Length > 0 && guard.Sum(view.CharterEntry(zone.Name, has.Length).GetBody()) != guard.HashOf(has.Pin) {
			p.s.d.cfg.Logger.Warn("a node has an entry that this manager's chain lacks", "node_id", p.s.peer.NodeID, "entry", has.Length)
			break
		}
		if has.Length < zone.Guard.Length { // The next entries may remove those orders.
			has.MissingSpecs = nil
		}
		if part = view.CharterPart(zone.Name, has.Length, has.MissingSpecs, guard.PartBytes); len(part.Entries)+len(part.Specs) == 0 {
			break
		}
	}
	p.chartered = zone.Meta.Index
	return nil
}

// Attest asks a guarded node for its signed statement. Errors: as for Images.
func (d *Dispatcher) Attest(ctx context.Context, nodeID string, req *api.AttestRequest) (*api.SignedStatement, error) {
	return askNode(ctx, d, nodeID, func(ctx context.Context, s *session) (*api.SignedStatement, error) {
		// The statement must fit into a reply to the operator.
		return s.client.Attest(ctx, req, recvMax(warden.MessageMax-4<<10))
	})
}
