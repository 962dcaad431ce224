package agent

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/executor"
)

// The answers of the read-only API while this node is not allowed to hold the view of its zone.
var (
	errViewOff = warden.Hint(warden.Errorf(warden.CodeDenied, "", "the read-only API is turned off in the task's zone"),
		"an admin can turn it on for every service of the zone: "+
			"`wardenctl zone update --docker-api read-only ZONE`")
	errViewCut  = warden.Errorf(warden.CodeUnavailable, "", "this node has had no contact with a manager for longer than its zone allows")
	errViewGone = warden.Errorf(warden.CodeUnavailable, "", "this node is leaving its zone")
)

// viewRefusalOf returns the answer of the read-only API under a zone's policy, or nil if the policy
// allows the API.
func viewRefusalOf(policy *api.TaskPolicy) error {
	if policy.GetReadApi() {
		return nil
	}
	return errViewOff
}

// ruleView passes the newest value of viewRefusal on to the read-only API.
func (a *Agent) ruleView() {
	if a.cfg.ReadAPI == nil {
		return
	}
	a.viewing.Lock()
	defer a.viewing.Unlock()
	a.mu.Lock()
	refusal := a.viewRefusal
	a.mu.Unlock()
	a.cfg.ReadAPI.Refuse(refusal)
}

// resumeReadAPI gives the adopted tasks their read-only API again, until stop is called.
func (a *Agent) resumeReadAPI(ctx context.Context) (stop func()) {
	if a.cfg.ReadAPI == nil {
		return func() {}
	}
	var adopted []executor.Task
	a.mu.Lock()
	for _, t := range a.tasks {
		if t.exec != nil {
			adopted = append(adopted, t.exec)
		}
	}
	a.mu.Unlock()
	a.cfg.ReadAPI.Resume(ctx, a.cfg.Zone(), adopted)
	return a.cfg.ReadAPI.Stop
}

// openReadAPI replaces the source of each mount for which the policy gives the read-only API. It
// judges the mounts of the record, as the managers did, and not those with placeholders replaced.
func (t *task) openReadAPI(spec *executor.Spec, record *api.Task, policy *api.TaskPolicy) error {
	asked, gives := record.GetSpec().Values(0).Mounts, policy.Values().GivesReadAPI
	if !slices.ContainsFunc(asked, gives) {
		return nil
	}
	if t.a.cfg.ReadAPI == nil {
		return invalid("this node does not serve the read-only API")
	}
	t.a.ruleView() // The set that brought the task may have turned the API on.
	socket, err := t.a.cfg.ReadAPI.Open(t.id)
	for i, m := range asked {
		if gives(m) {
			spec.Mounts[i].Socket = socket
		}
	}
	return err
}

// closeReadAPI removes the socket of a task that has ended.
func (t *task) closeReadAPI() {
	if t.a.cfg.ReadAPI != nil {
		t.a.cfg.ReadAPI.Close(t.id)
	}
}

// viewServer takes the view of the zone from the manager of a session.
type viewServer struct {
	api.UnimplementedZoneViewServer
	s *session
}

// Push applies and acknowledges sets. It fails at the first set that breaks a rule.
func (v viewServer) Push(stream grpc.BidiStreamingServer[api.ViewSet, api.ViewAck]) error {
	s, a := v.s, v.s.a
	if a.cfg.ReadAPI == nil {
		return warden.Errorf(warden.CodeUnsupported, "", "this node does not serve the read-only API")
	}
	a.mu.Lock()
	ruled := a.session == s && s.ruled
	a.mu.Unlock()
	if !ruled {
		return warden.Errorf(warden.CodeUnavailable, "taking the view of the zone", "this session has not delivered the zone's task policy")
	}
	receiver, err := a.cfg.ReadAPI.Receive(s.zone)
	if err != nil {
		return err
	}
	defer receiver.Close()
	return receive(s, stream, func(*api.ViewSet) {}, func(set *api.ViewSet) (*api.ViewAck, error) {
		return &api.ViewAck{}, receiver.Take(set)
	})
}
