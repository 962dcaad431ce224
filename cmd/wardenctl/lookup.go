package main

import (
	"context"
	"fmt"
	"iter"

	"warden"
	"warden/api"
	"warden/clusterhealth"
)

// list returns the records of a kind that the references name, or all where there are none.
func (d *daemon) list(ctx context.Context, kind api.Kind, local bool, references ...string) (*api.ListReply, error) {
	return d.control.List(ctx, &api.ListRequest{Kind: kind, Local: local, References: references, Purpose: purposeOf(ctx)})
}

// pick takes the records of one kind out of a reply.
func pick[T any](reply *api.ListReply, get func(*api.Object) *T) []*T {
	var out []*T
	for _, o := range reply.GetObjects() {
		if v := get(o); v != nil {
			out = append(out, v)
		}
	}
	return out
}

// listed lists one kind and picks its records.
func listed[T any](ctx context.Context, d *daemon, kind api.Kind, local bool, get func(*api.Object) *T, references ...string) ([]*T, error) {
	reply, err := d.list(ctx, kind, local, references...)
	if err != nil {
		return nil, err
	}
	return pick(reply, get), nil
}

func noObject(kind, ref string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no %s %q", kind, ref), fmt.Sprintf("see `wardenctl %s ls`", kind))
}

// self returns this daemon's node ID for the word "self", and any other reference as it is.
// In a context, "self" is the manager that answers.
func (d *daemon) self(ctx context.Context, reference string) (string, error) {
	if reference != "self" {
		return reference, nil
	}
	if d.remote != nil && !d.reads {
		return "", d.noOwnNode()
	}
	info, err := d.local.Info(ctx, &api.InfoRequest{})
	if err != nil {
		return "", err
	}
	if info.GetNodeId() == "" {
		return "", clusterhealth.NotServing(info)
	}
	if d.remote != nil {
		if _, err := d.list(incidentally(ctx), api.Kind_KIND_NODE, true, info.GetNodeId()); warden.CodeOf(api.FromError(err)) == warden.CodeNotFound {
			return "", warden.Hint(warden.Errorf(warden.CodeNotFound, "", "in context %s, \"self\" is the manager %s, which is outside your zones", d.context, info.GetHostname()), "name a node; see `wardenctl node ls`")
		}
	}
	return info.GetNodeId(), nil
}

// node looks one node up by a reference or the word "self".
func (d *daemon) node(ctx context.Context, ref string, local bool) (*api.Node, *api.NodeState, error) {
	ref, err := d.self(ctx, ref)
	if err != nil {
		return nil, nil, err
	}
	reply, err := d.list(ctx, api.Kind_KIND_NODE, local, ref)
	if err != nil {
		return nil, nil, err
	}
	nodes := pick(reply, (*api.Object).GetNode)
	if len(nodes) != 1 {
		return nil, nil, noObject("node", ref)
	}
	return nodes[0], statesByID(reply.GetNodes())[nodes[0].GetId()], nil
}

func statesByID(states []*api.NodeState) map[string]*api.NodeState {
	byID := make(map[string]*api.NodeState, len(states))
	for _, st := range states {
		byID[st.GetNodeId()] = st
	}
	return byID
}

// service looks one service up.
func (d *daemon) service(ctx context.Context, ref string, local bool) (*api.Service, error) {
	services, err := listed(ctx, d, api.Kind_KIND_SERVICE, local, (*api.Object).GetService, ref)
	if err != nil {
		return nil, err
	}
	if len(services) != 1 {
		return nil, noObject("service", ref)
	}
	return services[0], nil
}

// rollout returns the progress of a service's rollout.
func (d *daemon) rollout(ctx context.Context, id string) (*api.Rollout, error) {
	services, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Services: []string{id}})
	if err != nil {
		return nil, err
	}
	for line, err := range services.each() {
		return line.GetRollout(), err
	}
	return nil, noObject("service", id)
}

// cluster returns the cluster's record, as the leader has it. It refuses an operator who gets only
// the basics, because a command would take the missing fields for facts. Errors: CodeDenied.
func (d *daemon) cluster(ctx context.Context) (*api.Cluster, error) {
	c, err := d.clusterBasics(ctx)
	if err == nil && d.remote != nil && c.GetIssuingGeneration() == 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "reading the cluster's settings", "the grant auditor or admin is missing"),
			"an admin can give it with `wardenctl operator update NAME --grant-add auditor`")
	}
	return c, err
}

// clusterBasics is like cluster, but an operator who is limited to zones gets only a few fields,
// such as the apply version.
func (d *daemon) clusterBasics(ctx context.Context) (*api.Cluster, error) {
	found, err := listed(ctx, d, api.Kind_KIND_CLUSTER, false, (*api.Object).GetCluster)
	if err == nil && len(found) != 1 {
		err = warden.Errorf(warden.CodeUnavailable, "reading the cluster's record", "this manager has not received it yet")
	}
	if err != nil {
		return nil, err
	}
	return found[0], nil
}

// needs refuses a feature unless the cluster has at least the given apply version, because older
// managers would ignore the feature or not know it. Errors: CodeUnsupported.
func (d *daemon) needs(ctx context.Context, version uint32, feature string) error {
	cluster, err := d.clusterBasics(ctx)
	if err != nil || cluster.GetApplyVersion() >= version {
		return err
	}
	return notUpgraded(feature)
}

func notUpgraded(feature string) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "%s becomes available when all managers are upgraded", feature),
		"`wardenctl status` names the managers that are not upgraded yet")
}

// NodesOf yields the nodes of a zone. It implements servicespec.NodeLister.
func (d *daemon) NodesOf(ctx context.Context, zone string) iter.Seq2[*api.Node, error] {
	return func(yield func(*api.Node, error) bool) {
		found, err := d.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Filters: []*api.Filter{{Key: "zone", Values: []string{zone}}}})
		if err != nil {
			yield(nil, err)
			return
		}
		for line, err := range found.each() {
			if !yield(line.GetObject().GetNode(), err) {
				return
			}
		}
	}
}
