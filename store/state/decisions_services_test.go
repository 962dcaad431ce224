package state

import (
	"testing"

	"warden"
	"warden/api"
)

func TestDecidesWhatStartsTasks(t *testing.T) {
	s := &scene{t: t}
	var next *api.Service
	setUp := func() { next = api.Clone(s.service) }
	older := func(change func(*api.TaskSpec)) func() {
		return func() { s.before(warden.ProgramsVersion)(); change(next.Spec.Task) }
	}
	s.try("starts", setUp, func() any { return starts(s.begin(), s.service, next) }, []variant{
		{"no change", false, nil},
		{"a new service", true, func() { s.service = nil }},
		{"more replicas", true, func() { next.Spec.Replicas++ }},
		{"another image", true, func() { next.Spec.Task.Image = "other" }},
		{"the start of a container", true, func() { s.service.Spec.Run, next.Spec.Run = &api.Run{Stopped: true}, &api.Run{} }},
		{"a container that stays stopped", false, func() { s.service.Spec.Run, next.Spec.Run = &api.Run{Stopped: true}, &api.Run{Stopped: true} }},
		{"templates", true, func() { s.cluster.ApplyVersion, next.Spec.Task.Templates = warden.ProgramsVersion, true }},
		{"templates under older rules", false, older(func(t *api.TaskSpec) { t.Templates = true })},
		{"an edition under older rules", false, older(func(t *api.TaskSpec) { t.Edition = 1 })},
		{"limits of logs under older rules", false, older(func(t *api.TaskSpec) { t.Logs = &api.LogLimits{} })},
		{"labels under older rules", false, older(func(t *api.TaskSpec) { t.ServiceLabels = map[string]string{"a": "b"} })},
	})
	// Before warden.ContainersVersion, a change that starts tasks does not matter.
	s.try("ruleEndpoint", func() {
		s.zone.HostNetworkForbidden, s.cluster.ApplyVersion = true, warden.ContainersVersion-1
		setUp()
	}, func() any { return warden.CodeOf(ruleEndpoint(s.begin(), s.service, next)) }, []variant{
		{"a service that has the host's network", accepted, nil},
		{"a new service", warden.CodeWrongZone, func() { s.service = nil }},
		{"a service that had its own network", warden.CodeWrongZone, func() {
			s.service.Spec.Task.Network = &api.TaskNetwork{Mode: api.NetworkMode_NETWORK_MODE_OWN}
		}},
		{"a service from another zone", warden.CodeWrongZone, func() { s.service.Spec.Task.Zone = "pci" }},
		{"more replicas", accepted, func() { next.Spec.Replicas++ }},
		{"more replicas under newer rules", warden.CodeWrongZone, func() { next.Spec.Replicas++; s.cluster.ApplyVersion++ }},
		{"no change under newer rules", accepted, func() { s.cluster.ApplyVersion++ }},
	})
}

func TestDecidesOnPorts(t *testing.T) {
	s := &scene{t: t}
	const host = api.PublishMode_PUBLISH_HOST
	var own, other *api.PortConfig
	setUp := func() {
		own = &api.PortConfig{Protocol: api.Protocol_PROTOCOL_TCP, Published: 80, Mode: api.PublishMode_PUBLISH_INGRESS}
		other = api.Clone(own)
		s.otherService("web").Ports = []*api.PortConfig{other}
	}
	s.try("portFree", setUp, func() any { return warden.CodeOf(portFree(s.begin(), nil, s.service, own)) }, []variant{
		{"the port of another service", warden.CodeInUse, nil},
		{"both in host mode", accepted, func() { own.Mode, other.Mode = host, host }},
		{"only the new port in host mode", warden.CodeInUse, func() { own.Mode = host }},
		{"only the old port in host mode", warden.CodeInUse, func() { other.Mode = host }},
	})
	s.try("sharesPort", setUp, func() any { return sharesPort(s.begin(), s.service, own) }, []variant{
		{"a container", true, func() { s.service.Spec.Run = &api.Run{} }},
		{"host mode", false, func() { own.Mode = host }},
		{"a range", false, func() { own.ChooseTo = 90 }},
		{"a range in host mode", true, func() { own.Mode, own.ChooseTo = host, 90 }},
	})
	s.try("beginNetworks", nil, func() any {
		x := s.begin()
		beginNetworks(x)
		return x.service("service") != s.service
	}, []variant{
		{"a service without network fields", false, nil},
		{"a network", true, func() { s.service.Spec.Task.Network = &api.TaskNetwork{} }},
		{"a port in the spec", true, func() { s.service.Spec.Ports = []*api.PortConfig{{}} }},
		{"an endpoint mode", true, func() { s.service.Spec.EndpointMode = api.EndpointMode_ENDPOINT_MODE_DNSRR }},
		{"an assigned port", true, func() { s.service.Ports = []*api.PortConfig{{}} }},
		{"a virtual IP", true, func() { s.service.VirtualIps = []*api.VirtualIP{{}} }},
	})
}

func TestDecidesOnUpdates(t *testing.T) {
	s := &scene{t: t}
	status := func() *api.UpdateStatus { return s.service.UpdateStatus }
	longRunning := func() { s.task.RunningNs = 1 }
	s.try("hasWorked", func() {
		s.service.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING}
		s.service.Previous = &api.PreviousSpec{}
	}, func() any { return hasWorked(s.begin(), s.service, s.service) }, []variant{
		{"an update under way", false, nil},
		{"no update", true, func() { s.service.UpdateStatus = nil }},
		{"a paused rebalancing", true, func() { status().State, status().Rebalances = api.UpdateState_UPDATE_PAUSED, true }},
		{"a steady update", true, func() { status().Steady = true }},
		{"a paused update", false, func() { status().State, status().Steady = api.UpdateState_UPDATE_PAUSED, true }},
		{"a renewal", true, func() { status().Renews = true }},
		{"a first spec whose task serves", true, func() { s.service.Previous = nil }},
		{"a task that has run for long", true, longRunning},
		{"a task that has just begun", false, func() { s.task.RunningNs = sceneNow }},
		{"a task of another spec", false, func() { longRunning(); s.task.SpecVersion++ }},
		{"a task that has failed", false, func() { longRunning(); s.task.Status.State = api.TaskState_TASK_FAILED }},
	})
	var old, next *api.Service
	pinned := func(pin bool) *api.ServiceSpec {
		if !pin {
			return nil
		}
		return &api.ServiceSpec{Task: &api.TaskSpec{Secrets: []*api.SecretReference{{SecretId: "secret", Version: 1}}}}
	}
	specs := func(had, has, previous bool) func() {
		return func() {
			old = &api.Service{Spec: pinned(had), RollbackPins: []*api.RollbackPin{{SecretId: "secret", Version: 1}}}
			next = &api.Service{Spec: pinned(has), Previous: &api.PreviousSpec{Spec: pinned(previous)}}
		}
	}
	s.try("keepPins", nil, func() any { keepPins(s.begin(), old, next); return len(next.RollbackPins) }, []variant{
		{"a pin that stays", 1, specs(true, true, false)},
		{"a pin that goes", 0, specs(true, false, false)},
		{"a pin to which a rollback could return", 1, specs(true, false, true)},
		{"a pin that the change makes", 0, specs(false, true, true)},
	})
	var rotated *api.Secret
	s.try("ruleSecret", func() {
		s.useSecret()
		s.secret.Id = warden.NewID()
		s.service.Spec.Task.Secrets[0].SecretId = s.secret.Id
		rotated = api.Clone(s.secret)
		rotated.CurrentVersion++
	}, func() any {
		x := s.begin()
		ruleSecret(x, api.Kind_KIND_SECRET, s.secret, rotated)
		return x.service("service").UpdateStatus != nil
	}, []variant{
		{"a service that uses the current version", true, nil},
		{"a container", false, func() { s.service.Spec.Run = &api.Run{} }},
		{"a job with rounds", false, func() { s.service.Rounds = &api.Rounds{} }},
		{"a file that changes in place", false, func() { s.service.Spec.Task.Secrets[0].OnChange = api.OnChange_ON_CHANGE_NONE }},
		{"such a file under older rules", true, func() {
			s.before(warden.RefreshVersion)()
			s.service.Spec.Task.Secrets[0].OnChange = api.OnChange_ON_CHANGE_NONE
		}},
	})
}

func TestDecidesOnRefreshes(t *testing.T) {
	s := &scene{t: t}
	var next *api.Task
	s.try("refreshTask", func() {
		s.useSecret()
		s.secret.Id = warden.NewID()
		s.add(&api.SecretVersion{Id: SecretVersionID(s.secret.Id, 2), SecretId: s.secret.Id, Version: 2})
		file := s.task.Spec.Secrets[0]
		file.SecretId, file.Version, file.OnChange = s.secret.Id, 1, api.OnChange_ON_CHANGE_NONE
		next = api.Clone(s.task)
		next.Spec.Secrets[0].Version = 2
	}, func() any { refreshTask(s.begin(), s.task, next); return next.Refreshes }, []variant{
		{"a newer version", 1, nil},
		{"the same version", 0, func() { s.task.Spec.Secrets[0].Version = 2 }},
		{"another change", 0, func() { next.Spec.Command = []string{"other"} }},
		{"a task without a node", 0, func() { s.task.NodeId = "" }},
		{"a task that is told to stop", 0, func() { next.DesiredState = api.TaskState_TASK_SHUTDOWN }},
		{"a task that has ended", 0, func() { s.task.Status.State = api.TaskState_TASK_FAILED }},
	})
}

func TestDecidesOnStatesOfTasks(t *testing.T) {
	s := &scene{t: t}
	var next api.TaskState
	states := func(from, to api.TaskState) func() {
		return func() { s.task.Status.State, next = from, to }
	}
	s.try("ruleTask", nil, func() any {
		changed := api.Clone(s.task)
		changed.Status.State = next
		return warden.CodeOf(ruleTask(s.begin(), s.task, changed))
	}, []variant{
		{"a later state", accepted, states(api.TaskState_TASK_RUNNING, api.TaskState_TASK_COMPLETE)},
		{"an earlier state", warden.CodeConflict, states(api.TaskState_TASK_RUNNING, api.TaskState_TASK_ASSIGNED)},
		{"the same end", accepted, states(api.TaskState_TASK_COMPLETE, api.TaskState_TASK_COMPLETE)},
		{"another end", warden.CodeConflict, states(api.TaskState_TASK_COMPLETE, api.TaskState_TASK_FAILED)},
	})
}
