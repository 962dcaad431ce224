// Package specrule has the managers' checks that need only a service's spec and the values of its
// secrets and configs. Managers call these checks one by one, between the checks that need the
// state. `wardenctl stack config` has no manager, and calls Check. A new refusal of this kind
// belongs here and in Check, so that both agree.
//
// In all functions, op names the attempt for the error.
package specrule

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/network/servicehost"
	"warden/taskspec"
)

// specMax bounds the size of a task spec in bytes. One command must hold both an old task and its
// replacement.
const specMax = warden.CommandBytes/2 - 16<<10

// Check returns the first reason why every cluster refuses a new service with this completed spec.
// It also makes those checks of the store that need no state.
func Check(spec *api.ServiceSpec, values Values, now time.Time) error {
	const op, version = "", warden.ApplyVersion
	t, endpoint := spec.Task, spec.Endpoint()
	endpoint.Replicas, endpoint.ApplyVersion = spec.Replicas, version
	if err := cmp.Or(taskspec.CheckService(spec.Orders(), version), spec.Placement.Check(),
		taskspec.Check(t.Values(version)), t.CheckIdentity(spec.Name), spec.CheckReload(), spec.CheckExclusive()); err != nil {
		return err
	}
	if err := cmp.Or(checkFiles(api.Kind_KIND_SECRET, t.Secrets, values), checkFiles(api.Kind_KIND_CONFIG, t.Configs, values)); err != nil {
		return err
	}
	sample, err := CheckPlaceholders(spec, version, values)
	if err != nil {
		return err
	}
	noLogin := func(string) *api.Secret { return nil }
	return cmp.Or(CheckOrder(op, spec), CheckAffinities(op, spec.Placement), CheckPorts(op, spec),
		CheckRounds(op, spec, version, noLogin, now), CheckNames(op, spec, nil),
		taskspec.CheckAsked(sample, nil), CheckSize(op, t), taskspec.CheckEndpoint(endpoint))
}

// CheckSize refuses a task spec that is too large for the store's commands.
func CheckSize(op string, t *api.TaskSpec) error {
	if n := proto.Size(t); n > specMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "the task spec has %d bytes; the limit is %d", n, specMax),
			"put large values into the image, or into secrets or configs, not into environment variables")
	}
	return nil
}

// CheckRounds refuses a time limit, a schedule or a Making that cannot work. named returns the
// secret with a name, or nil, and serves only to recognise registry logins.
func CheckRounds(op string, spec *api.ServiceSpec, applyVersion uint32, named func(string) *api.Secret, now time.Time) error {
	if err := spec.CheckTimeout(); err != nil || !spec.HasRounds() {
		return warden.Wrap(op, err)
	}
	if err := spec.CheckRounds(); err != nil {
		return warden.Wrap(op, err)
	}
	if err := CheckSchedule(spec.Schedule, now); err != nil {
		return warden.Wrap(op, err)
	}
	// A maker's task also gets the job's own secrets, which the spec does not list. Check the task
	// as it will be once all these secrets have a value.
	task := (&api.Service{Spec: spec}).RoundSpec(func(name string) *api.Secret {
		return &api.Secret{Id: name, CurrentVersion: 1, Login: named(name).GetLogin()}
	}).Values(applyVersion)
	var nextDir error
	if spec.Task.Makes != nil {
		nextDir = cmp.Or(taskspec.CheckNextDir(task), taskspec.CheckVarRunFor(task, warden.NextDir))
	}
	return warden.Recode(warden.CodeInvalid, op, cmp.Or(taskspec.Check(task), nextDir))
}

// CheckOrder refuses an update or a rollback in which two tasks would share a volume.
func CheckOrder(op string, spec *api.ServiceSpec) error {
	if spec.Task.KeepsVolumes() && spec.AnyOrderStartsFirst() {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "its tasks have volumes, so the old task must stop before the new one starts"),
			"use the order stop-first")
	}
	return nil
}

// CheckPorts refuses a port that the nodes of every cluster use.
func CheckPorts(op string, spec *api.ServiceSpec) error {
	if slices.ContainsFunc(spec.Ports, func(p *api.PortConfig) bool {
		return p.Protocol == api.Protocol_PROTOCOL_UDP && p.Published == warden.PassPort
	}) {
		return warden.Hint(warden.Errorf(warden.CodeInUse, op,
			"port %d/udp is taken: the nodes use it for the traffic between them", warden.PassPort), "choose another port")
	}
	return nil
}

// CheckAffinities refuses affinities that cannot be parsed, or that contradict each other.
func CheckAffinities(op string, p *api.Placement) error {
	for _, text := range slices.Concat(p.GetAffinities(), p.GetAntiAffinities()) {
		if _, err := warden.ParseAffinity(text); err != nil {
			return warden.Wrap(op, err)
		}
	}
	for _, a := range p.GetAffinities() {
		if slices.Contains(p.GetAntiAffinities(), a) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "its tasks cannot be with and without tasks of %s", a),
				"remove the affinity or the anti-affinity")
		}
	}
	return nil
}

// CheckNames refuses a name that belongs to the host names of services, unless the service has
// that name already. now is nil for a new service. Security does not depend on this check:
// nodes do not resolve such a name, and managers do not certify it.
func CheckNames(op string, spec *api.ServiceSpec, now *api.TaskSpec) error {
	asked, had := furtherNames(spec.GetTask()), furtherNames(now)
	if now == nil {
		asked = append(asked, spec.GetName())
	}
	for _, name := range asked {
		if servicehost.Reserved(name) && !slices.Contains(had, name) {
			return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the name %s is reserved for the host names of services", warden.Clip(name)),
				"choose a name without "+servicehost.Domain+
					". Each service gets its host name by itself; `wardenctl service inspect --pretty` shows it")
		}
	}
	return nil
}

// furtherNames returns a service's network aliases, and the extra DNS names that its spec requests
// for its identity.
func furtherNames(t *api.TaskSpec) []string {
	names := slices.Clone(t.GetIdentity().GetDnsNames())
	for _, a := range t.GetNetwork().GetNetworks() {
		names = append(names, a.GetAliases()...)
	}
	return names
}
