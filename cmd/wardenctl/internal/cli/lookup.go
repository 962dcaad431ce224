package cli

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/browse"
	"warden/policy"
)

// List returns the records of a kind that the references name, or all where there are none.
func (d *Daemon) List(ctx context.Context, kind api.Kind, local bool, references ...string) (*api.ListReply, error) {
	return d.Control.List(ctx, &api.ListRequest{Kind: kind, Local: local, References: references, Purpose: purposeOf(ctx)})
}

// Listed lists one kind and picks its records.
func Listed[T any](ctx context.Context, d *Daemon, kind api.Kind, local bool, get func(*api.Object) *T, references ...string) ([]*T, error) {
	reply, err := d.List(ctx, kind, local, references...)
	if err != nil {
		return nil, err
	}
	return browse.Pick(reply, get), nil
}

func NoObject(kind, ref string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no %s %q", kind, ref), fmt.Sprintf("see `wardenctl %s ls`", kind))
}

// Self returns this daemon's node ID for the word "self", and any other reference as it is.
// In a context, "self" is the manager that answers.
func (d *Daemon) Self(ctx context.Context, reference string) (string, error) {
	if reference != "self" {
		return reference, nil
	}
	if d.Remote != nil && !d.Reads {
		return "", d.NoOwnNode()
	}
	info, err := d.Info(ctx)
	if err != nil {
		return "", err
	}
	if info.GetNodeId() == "" {
		return "", clusterhealth.NotServing(info)
	}
	if d.Remote != nil {
		if _, err := d.List(Incidentally(ctx), api.Kind_KIND_NODE, true, info.GetNodeId()); Code(err) == warden.CodeNotFound {
			return "", warden.Hint(warden.Errorf(warden.CodeNotFound, "",
				"in context %s, \"self\" is the manager %s, which is outside your zones", d.Context, info.GetHostname()),
				"name a node; see `wardenctl node ls`")
		}
	}
	return info.GetNodeId(), nil
}

// Node looks one node up by a reference or the word "self".
func (d *Daemon) Node(ctx context.Context, ref string, local bool) (*api.Node, *api.NodeState, error) {
	ref, err := d.Self(ctx, ref)
	if err != nil {
		return nil, nil, err
	}
	reply, err := d.List(ctx, api.Kind_KIND_NODE, local, ref)
	if err != nil {
		return nil, nil, err
	}
	nodes := browse.Pick(reply, (*api.Object).GetNode)
	if len(nodes) != 1 {
		return nil, nil, NoObject("node", ref)
	}
	return nodes[0], browse.StatesByID(reply.GetNodes())[nodes[0].GetId()], nil
}

// Service looks one service up.
func (d *Daemon) Service(ctx context.Context, ref string, local bool) (*api.Service, error) {
	return One(ctx, d, api.Kind_KIND_SERVICE, local, (*api.Object).GetService, ref)
}

// One looks up the record that a reference names.
func One[T any](ctx context.Context, d *Daemon, kind api.Kind, local bool, get func(*api.Object) *T, ref string) (*T, error) {
	found, err := Listed(ctx, d, kind, local, get, ref)
	if err != nil {
		return nil, err
	}
	if len(found) != 1 {
		return nil, NoObject(strings.ToLower(strings.TrimPrefix(kind.String(), "KIND_")), ref)
	}
	return found[0], nil
}

// Rollout returns the progress of a service's rollout.
func (d *Daemon) Rollout(ctx context.Context, id string) (*api.Rollout, error) {
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Services: []string{id}}) {
		return line.GetRollout(), err
	}
	return nil, NoObject("service", id)
}

// Cluster returns the cluster's record, as the leader has it. It refuses an operator who gets only
// the basics, because a command would take the missing fields for facts. Errors: CodeDenied.
func (d *Daemon) Cluster(ctx context.Context) (*api.Cluster, error) {
	c, err := d.ClusterBasics(ctx)
	if err == nil && d.Remote != nil && c.GetIssuingGeneration() == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "reading the cluster's settings", "the grant auditor or admin is missing"),
			"ask an auditor or an admin to do this for you")
	}
	return c, err
}

// ClusterBasics is like Cluster, but an operator who is limited to zones gets only a few fields.
func (d *Daemon) ClusterBasics(ctx context.Context) (*api.Cluster, error) {
	return d.ClusterRecord(ctx, false)
}

// ClusterRecord is like ClusterBasics. With local, the manager answers from its own replica.
func (d *Daemon) ClusterRecord(ctx context.Context, local bool) (*api.Cluster, error) {
	found, err := Listed(ctx, d, api.Kind_KIND_CLUSTER, local, (*api.Object).GetCluster)
	if err == nil && len(found) != 1 {
		err = warden.Errorf(warden.CodeUnavailable, "reading the cluster's record", "this manager has not received it yet")
	}
	if err != nil {
		return nil, err
	}
	return found[0], nil
}

// NodesOf yields the nodes of a zone. It implements servicespec.NodeLister.
func (d *Daemon) NodesOf(ctx context.Context, zone string) iter.Seq2[*api.Node, error] {
	return func(yield func(*api.Node, error) bool) {
		r := &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Filters: []*api.Filter{{Key: "zone", Values: []string{zone}}}}
		for line, err := range d.EachLine(ctx, r) {
			if !yield(line.GetObject().GetNode(), err) {
				return
			}
		}
	}
}

// Info returns what the daemon says about itself.
func (d *Daemon) Info(ctx context.Context) (*api.InfoReply, error) {
	return d.Local.Info(ctx, &api.InfoRequest{})
}

// RemoveCall is an API method that removes one object, such as api.ControlClient.RemoveZone.
type RemoveCall func(api.ControlClient, context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error)

// Removal is the body of "rm REFERENCE...": it prints each reference as it was given.
func (c *Run) Removal(remove RemoveCall) action {
	return func(ctx context.Context, d *Daemon, args []string) error {
		return c.Each(args, func(ref string) (string, error) {
			return ref, c.Outcome(remove(d.Control, ctx, &api.ReferenceRequest{Reference: ref}))
		})
	}
}

// OwnZone returns the only zone in which the caller has the right, or "" if the caller is not
// limited to zones. Errors: CodeInvalid if there are several such zones.
func (d *Daemon) OwnZone(ctx context.Context, right policy.Right) (string, error) {
	if d.Remote == nil { // A user at a socket has all zones.
		return "", nil
	}
	me, err := d.Remote.Connect(ctx)
	if err != nil {
		return "", err
	}
	if seen := policy.ZonesWith(me.GetGrants(), policy.View); len(seen) == 1 && !policy.Holds(me.GetGrants(), right, "") {
		return seen[0], nil // The refusal of a viewer then names the right zone.
	}
	return policy.OwnZone(me.GetGrants(), right)
}
