package peers

import (
	"context"

	"warden"
	"warden/api"
)

// Checks asks nodes to check their networks. It reaches each node through the manager that has its session.
type Checks struct {
	Peers *Peers
	Own   func(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) // over a session with this manager
	Claim func(nodeID string) (manager string)                                                                   // as Logs.Claim
}

// CheckNetwork returns the problems that the node finds. Errors: CodeUnavailable if no reachable manager has its session; CodeUnsupported if the node or
// its manager has a version without networks; or an error of the node.
func (c *Checks) CheckNetwork(ctx context.Context, nodeID string, req *api.CheckNetworkRequest) (reply *api.CheckNetworkReply, err error) {
	err = askHolders(ctx, c.Peers, c.Claim(nodeID), func(holder string) error {
		reply, err = c.from(ctx, holder, nodeID, req)
		return err
	})
	return reply, err
}

// askHolders asks one manager after the other that may have a node's session, until one has it. Errors: CodeUnavailable if none has; else as ask.
func askHolders(ctx context.Context, p *Peers, claimed string, ask func(holder string) error) (err error) {
	var unsupported error // of the node, or of an older manager that may not even have its session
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

func (c *Checks) from(ctx context.Context, holder, nodeID string, req *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
	if holder == c.Peers.self.NodeID {
		return c.Own(ctx, nodeID, req)
	}
	client, err := c.Peers.Client(holder)
	if err != nil {
		return nil, err
	}
	reply, err := client.RelayCheck(ctx, &api.RelayCheckRequest{NodeId: nodeID, Request: req})
	return reply, api.FromError(err)
}

// holders returns the managers that may have a node's session, the claimed one first.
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
