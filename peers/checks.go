package peers

import (
	"context"

	"warden"
	"warden/api"
)

// Checks asks nodes to check their networks. It reaches each node through the manager that has its
// session.
type Checks struct {
	Peers *Peers
	// Own makes the call on a node that has its session with this manager.
	Own func(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error)
	// Claim works like Logs.Claim.
	Claim func(nodeID string) (manager string)
}

// CheckNetwork returns the problems that the node finds. It returns CodeUnavailable if no reachable
// manager has the node's session, CodeUnsupported if the node or its manager is too old for
// networks, or an error of the node.
func (c *Checks) CheckNetwork(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (reply *api.CheckNetworkReply, err error) {
	err = askHolders(ctx, c.Peers, c.Claim(nodeID), func() (err error) {
		reply, err = c.Own(ctx, nodeID, req)
		return err
	}, func(client api.PeerClient) (err error) {
		reply, err = client.RelayCheck(ctx, &api.RelayCheckRequest{NodeId: nodeID, Request: req})
		return err
	})
	return reply, err
}

// askHolders asks one manager after the other, until it finds the manager that has the node's
// session. It calls own for this manager, and relay for any other. It returns the result of that
// call, or CodeUnavailable if no manager has the session.
func askHolders(ctx context.Context, p *Peers, claimed string, own func() error, relay func(api.PeerClient) error) (err error) {
	ask := func(holder string) error {
		if holder == p.self.NodeID {
			return own()
		}
		client, err := p.Client(holder)
		if err != nil {
			return err
		}
		return api.FromError(relay(client))
	}
	// CodeUnsupported may come from the node, or from an old manager that does not even have the
	// session. So remember the error and try the other managers.
	var unsupported error
	for _, holder := range holders(p, claimed) {
		err = ask(holder)
		switch code := warden.CodeOf(err); {
		case code == warden.CodeUnsupported:
			unsupported = err
		case code != warden.CodeUnavailable || ctx.Err() != nil:
			return err
		}
	}
	if unsupported != nil {
		err = unsupported
	}
	return err
}

// holders returns the IDs of the managers that may have a node's session, starting with claimed if
// it is set.
func holders(p *Peers, claimed string) []string {
	all := []string{p.self.NodeID}
	for _, i := range List(p.store.View()).Managers {
		if i.NodeId != p.self.NodeID {
			all = append(all, i.NodeId)
		}
	}
	if claimed != "" {
		all = append([]string{claimed}, all...)
	}
	return all
}
