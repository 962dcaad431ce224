package state

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// This file has the rules for containers, which are services with an api.Run. They apply from
// warden.RunVersion on. An older manager stores the fields without looking at them.

// isContainer reports whether the rules in force treat the service as a container.
func (x *tx) isContainer(s *api.Service) bool {
	return s.GetSpec().GetRun() != nil && x.version() >= warden.RunVersion
}

// known returns the service as the rules in force see it. Before warden.RunVersion, it has no Run.
func (x *tx) known(s *api.Service) *api.Service {
	if s.GetSpec().GetRun() != nil && !x.isContainer(s) {
		s = api.Clone(s)
		s.Spec.Run = nil
	}
	return s
}

// stopped reports whether the service is a container that is stopped.
func (x *tx) stopped(s *api.Service) bool {
	return x.isContainer(s) && s.GetSpec().GetRun().GetStopped()
}

// ruleRun checks the change of a service that is or becomes a container, or that has a standard
// input. old is nil for a new service.
func ruleRun(x *tx, old, next *api.Service) error {
	if x.version() < warden.RunVersion {
		return nil
	}
	spec, task := next.GetSpec(), next.GetSpec().GetTask()
	if task.GetContainer().GetStdin() != api.Stdin_STDIN_UNSPECIFIED && starts(x, old, next) && taskPolicy(x, task.GetZone()).GetExecForbidden() {
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s forbids exec, so nobody may write to the input of its tasks", task.GetZone()),
			"leave out -i, or let operators reach the secrets of the zone's tasks: "+
				"`wardenctl zone update --exec allow "+task.GetZone()+"`")
	}
	switch {
	case old != nil && x.isContainer(old) != x.isContainer(next):
		return invalid("a service cannot become a container, and a container cannot become an ordinary service")
	case !x.isContainer(next):
		return nil
	case spec.GetMode().Word() != taskspec.ModeReplicated || spec.GetReplicas() != 1:
		return warden.Hint(invalid("it is a container of `docker run`, which always has one replica"),
			"use `docker stop "+spec.GetName()+"` and `docker start "+spec.GetName()+"`; for several replicas, create a service")
	case spec.GetUpdate().GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST:
		return warden.Hint(invalid("it is a container of `docker run`, which never has two tasks at once"), "use the order stop-first")
	case task.GetForce() < old.GetSpec().GetTask().GetForce():
		return invalid("the count of a container's starts cannot go back")
	}
	return nil
}

// ruleRename lets only a container change its name. Its tasks get the new name too, because zones
// judge a task by that name. Its volumes stay with the old name, so that a successor with that name
// gets them.
func ruleRename(x *tx, old, next *api.Service) error {
	name := next.GetSpec().GetName()
	if name == old.GetSpec().GetName() {
		return nil
	}
	tasks := list[*api.Task](x.txn, api.Kind_KIND_TASK, byService, old.GetId())
	if err := cmp.Or(old.CheckRename(x.version(), tasks), x.unique(api.Kind_KIND_SERVICE, name)); err != nil {
		return err
	}
	for _, s := range []*api.Service{old, next} {
		if p := protection(x.txn, x.version(), s.GetSpec().GetTask().GetZone()); p.Protects(name) || p.Protects(old.GetSpec().GetName()) {
			return boundError{invalid("a container cannot take or give up the name of a protected service"), "protection"}
		}
	}
	for _, t := range tasks {
		renamed := api.Shallow(t)
		renamed.ServiceName = name
		if err := checkCapitals(x, x.node(t.GetNodeId()), renamed); err != nil && t.Holds() {
			return err
		}
		x.store(api.Kind_KIND_TASK, t, renamed)
	}
	return nil
}

// checkStart refuses to place a task of a container that has been stopped or started again since
// the leader decided. If the container runs once, checkStart also refuses a second task of one
// start. Such a task could come from two proposals whose outcomes the leader did not know.
func checkStart(x *tx, t *api.Task) error {
	if x.version() < warden.RunVersion {
		return nil
	}
	s := x.service(t.GetServiceId())
	switch {
	case !x.isContainer(s):
		return nil
	case x.stopped(s) || !s.Started(t):
		return warden.Errorf(warden.CodeConflict, "", "the container was stopped or started again")
	case !s.RunsOnce():
		return nil
	}
	for _, other := range list[*api.Task](x.txn, api.Kind_KIND_TASK, byService, s.GetId()) {
		if other.GetNodeId() != "" && s.Started(other) {
			return warden.Errorf(warden.CodeConflict, "", "the container has already had a task since it was started")
		}
	}
	return nil
}

// sharesPort reports whether s is a container, and another service publishes the port. The cluster
// does not choose such a port even in host mode, because the container may already run on the node
// of that service's task, and would then have to leave. The same holds for a port that is chosen
// from a range in host mode.
func sharesPort(x *tx, s *api.Service, p *api.PortConfig) bool {
	fromHostRange := p.GetChooseTo() != 0 && p.GetMode() == api.PublishMode_PUBLISH_HOST
	alone := x.isContainer(s) || fromHostRange
	return alone && first[*api.Service](x.txn, api.Kind_KIND_SERVICE, byPort, portKey(p.GetProtocol(), p.GetPublished())) != nil
}
