package services

import (
	"context"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/secrets"
	"warden/internal/clients/browse"
	"warden/store"
)

// ExplainPlacement reports which nodes would accept one more task of a service. It uses this
// replica's state and the leader's view of the nodes' sessions.
func ExplainPlacement(ctx context.Context, s *core.Call, r *api.ExplainPlacementRequest) (*api.ExplainPlacementReply, error) {
	const op = "explaining the placement"
	if (r.Reference == "") == (r.Spec.GetTask() == nil) {
		return nil, warden.Errorf(warden.CodeInvalid, op, "want a service, or the spec of a new one")
	}
	if s.Explain == nil {
		return nil, warden.Errorf(warden.CodeUnsupported, op, "this manager places no tasks")
	}
	if err := s.CatchUp(ctx); err != nil {
		return nil, warden.Wrap(op, err)
	}
	v := s.Seen()
	service := &api.Service{Id: warden.NewID(), SpecVersion: 1}
	if r.Reference != "" {
		id, err := v.Resolve(api.Kind_KIND_SERVICE, r.Reference)
		if err != nil {
			return nil, err
		}
		service = v.Service(id)
	} else {
		service.Spec = api.Clone(r.Spec)
		if err := warden.CheckNameAnyCase("service", service.Spec.Name); err != nil {
			return nil, err
		}
		if err := s.PlaceSpec(service.Spec); err != nil {
			return nil, warden.Wrap(op, err)
		}
		if v.ServiceByName(service.Spec.Name) != nil {
			return nil, warden.Errorf(warden.CodeExists, op, "a service named %s exists", service.Spec.Name)
		}
		secrets.NameLogins(v, service.Spec.Task, func(string) string { return warden.NewID() })
		if err := checkService(v, op, service.Spec, nil, nil); err != nil {
			return nil, err
		}
		if err := s.Authorise(v, store.Put(service, 0)); err != nil {
			return nil, warden.Wrap(op, err)
		}
		service.Ports, service.FollowsData = service.Spec.Ports, true
	}
	states, err := s.NodeStates(ctx, v)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	known := browse.StatesByID(states)
	reply := &api.ExplainPlacementReply{Nodes: s.Explain(v, func(id string) api.Liveness { return known[id].GetLiveness() }, service)}
	bytes := 0
	for i, n := range reply.Nodes {
		if bytes += proto.Size(n) + 8; bytes > warden.MessageMax/2 {
			reply.Nodes, reply.LeftOut = reply.Nodes[:i], uint32(len(reply.Nodes)-i)
			break
		}
	}
	return reply, nil
}
