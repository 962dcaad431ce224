package agent

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// Limits on what a manager may send, in addition to the limits in package warden.
const (
	addressMax           = warden.HostnameMax + 6 // host:port
	keyHashesMax         = 2                      // the current key and the next key
	distrustedIssuersMax = 1024
)

// Assignment is the accumulated result of the assignment sets of one session. Before the first set,
// only NodeID and OwnZone are filled in. An Assignment is not safe for concurrent use.
//
// A session begins with one or more sets, the last of which is marked complete. The node then ends
// every task that these sets do not name. Each later set is an incremental change.
type Assignment struct {
	// NodeID is this node's ID. Tasks for another node are refused.
	NodeID string
	// OwnZone is the zone in this node's leaf. Tasks of another zone are refused, and so are
	// secrets that may not enter this zone (invariant I6).
	OwnZone  string
	Sequence uint64 // sequence number of the last accepted set
	Complete bool   // whether the set marked complete has been accepted
	Zone     string
	Tasks    map[string]*api.Task // by ID
	Secrets  map[string]bool      // secrets and configs that the node holds, as "<id>@<version>"
}

// Take validates the set against the earlier sets and adds it to a. On an error, a is unchanged.
// Take does no I/O and does not keep the values of secrets. Errors: CodeInvalid, CodeTooLarge,
// CodeWrongZone, CodeForeign.
func (a *Assignment) Take(set *api.AssignmentSet) error {
	next, err := a.plus(set)
	if err != nil {
		return warden.Wrap(fmt.Sprintf("taking assignment set %d", set.GetSequence()), err)
	}
	*a = *next
	return nil
}

func (a *Assignment) plus(set *api.AssignmentSet) (*Assignment, error) {
	if set.GetSequence() != a.Sequence+1 {
		return nil, invalid("expected set %d", a.Sequence+1)
	}
	if set.GetComplete() && a.Complete {
		return nil, invalid("the node already has a complete set")
	}
	if err := warden.CheckName("zone", set.GetZone()); err != nil {
		return nil, err
	}
	next := &Assignment{NodeID: a.NodeID, OwnZone: a.OwnZone, Sequence: set.GetSequence(), Complete: a.Complete || set.GetComplete(), Zone: set.GetZone(),
		Tasks: map[string]*api.Task{}, Secrets: map[string]bool{}}
	maps.Copy(next.Tasks, a.Tasks)
	for id := range a.Secrets {
		next.Secrets[id] = true
	}
	if err := next.secrets(set); err != nil {
		return nil, err
	}
	if err := next.tasks(set); err != nil {
		return nil, err
	}
	return next, checkManagers(set.GetManagers())
}

func (a *Assignment) secrets(set *api.AssignmentSet) error {
	for _, id := range set.GetRemoveSecrets() {
		if !a.Secrets[id] {
			return invalid("the set removes a secret version that this node does not have")
		}
		delete(a.Secrets, id)
	}
	for _, m := range set.GetPutSecrets() {
		id := versionID(m.GetSecretId(), m.GetVersion())
		switch {
		case !warden.ValidID(m.GetSecretId()) || m.GetVersion() == 0:
			return invalid("a secret has no valid ID or version")
		case len(m.GetData()) > warden.ConfigBytesMax, !m.GetConfig() && len(m.GetData()) > warden.SecretBytesMax:
			return tooLarge("the value of secret %s", id)
		case a.Secrets[id]:
			return invalid("secret %s is in the set twice", id)
		case len(m.GetZones()) > 0 && !slices.Contains(m.GetZones(), a.OwnZone):
			return warden.Errorf(warden.CodeWrongZone, "", "secret %s may not enter zone %q, the zone in this node's certificate", id, a.OwnZone)
		}
		a.Secrets[id] = true
	}
	if len(a.Secrets) > warden.SecretsMax {
		return tooLarge("the number of secret versions")
	}
	return nil
}

func (a *Assignment) tasks(set *api.AssignmentSet) error {
	touched := make(map[string]bool, len(set.GetRemoveTasks())+len(set.GetPutTasks()))
	for _, id := range set.GetRemoveTasks() {
		if a.Tasks[id] == nil {
			return invalid("the set removes a task that is not assigned to this node")
		}
		delete(a.Tasks, id)
		touched[id] = true
	}
	for _, task := range set.GetPutTasks() {
		if err := a.checkTask(task); err != nil {
			return err
		}
		if touched[task.GetId()] {
			return invalid("task %s is in the set twice", task.GetId())
		}
		touched[task.GetId()] = true
		if old := a.Tasks[task.GetId()]; old != nil {
			if !sameSpec(old, task) {
				return invalid("the specification of task %s has changed", task.GetId())
			}
			if old.GetDesiredState() > task.GetDesiredState() {
				return invalid("task %s was already told to stop", task.GetId())
			}
		}
		a.Tasks[task.GetId()] = task
	}
	if len(a.Tasks) > warden.AssignTasksMax {
		return tooLarge("the number of tasks")
	}
	for _, task := range a.Tasks { // includes tasks of earlier sets, as the zone may have changed
		if zone := task.GetSpec().GetZone(); zone != a.Zone || zone != a.OwnZone {
			return warden.Errorf(warden.CodeWrongZone, "", "task %s is for zone %q, but the node is in zone %q and its certificate names zone %q", task.GetId(), zone, a.Zone, a.OwnZone)
		}
	}
	return nil
}

// sameSpec reports whether the two tasks have the same spec. Two differences are allowed: an order
// to stop may set a new grace period, and secrets and configs that are replaced in place may have
// newer versions.
func sameSpec(old, next *api.Task) bool {
	spec := old.GetSpec()
	if grace := next.GetSpec().GetStopGraceNs(); spec != nil && spec.GetStopGraceNs() != grace && next.GetDesiredState() == api.TaskState_TASK_SHUTDOWN {
		spec = proto.CloneOf(spec)
		spec.StopGraceNs = grace
	}
	return api.MayRefresh(spec, next.GetSpec())
}

// checkTask refuses a task that is malformed or belongs to another node.
func (a *Assignment) checkTask(task *api.Task) error {
	id, spec := task.GetId(), task.GetSpec()
	if !warden.ValidID(id) {
		return invalid("a task has no valid ID")
	}
	if task.GetNodeId() != a.NodeID {
		return warden.Errorf(warden.CodeForeign, "", "task %s belongs to another node", id)
	}
	if s := task.GetDesiredState(); s != api.TaskState_TASK_RUNNING && s != api.TaskState_TASK_SHUTDOWN {
		return invalid("the desired state of task %s is unknown", id)
	}
	if err := warden.CheckNameAnyCase("service", task.GetServiceName()); err != nil {
		return err
	}
	if err := taskspec.Check(spec.Values(0)); err != nil {
		return warden.Wrap("task "+id, err)
	}
	for _, ref := range spec.Files() {
		if !warden.ValidID(ref.GetSecretId()) || ref.GetVersion() == 0 {
			return invalid("task %s refers to a secret or config without a valid ID and version", id)
		}
	}
	return nil
}

// checkManagers checks the size and form of the list. A nil list is valid, and means that the list
// has not changed.
func checkManagers(list *api.ManagerList) error {
	if len(list.GetManagers()) > warden.ManagersMax {
		return tooLarge("the number of managers")
	}
	if n := len(list.GetDistrustedIssuers()); n%32 != 0 || n > 32*distrustedIssuersMax || len(list.GetDistrustedKeys()) > n {
		return invalid("the list of distrusted issuers is malformed")
	}
	if len(list.GetOldRoots()) > warden.HandoversMax {
		return tooLarge("the number of old roots")
	}
	for _, m := range list.GetManagers() {
		if !warden.ValidID(m.GetNodeId()) || m.GetAddress() == "" || len(m.GetAddress()) > addressMax || len(m.GetKeyHashes()) > keyHashesMax {
			return invalid("an entry in the list of managers is malformed")
		}
		for _, h := range m.GetKeyHashes() {
			if len(h) != 32 {
				return invalid("a key hash in the list of managers is malformed")
			}
		}
	}
	return nil
}

func versionID(secretID string, version uint64) string {
	return secretID + "@" + strconv.FormatUint(version, 10)
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

func tooLarge(format string, args ...any) error {
	return warden.Errorf(warden.CodeTooLarge, "", format+" is over the limit", args...)
}
