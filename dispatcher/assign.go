package dispatcher

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/policy"
)

// setBytesMax limits the bytes of tasks and secrets in one assignment set. The last item may exceed
// the limit. Even then, a set stays below warden.MessageMax.
const setBytesMax = 1 << 20

// view is the part of *store.View that is needed to compute a node's assignment.
type view interface {
	Node(id string) *api.Node
	Zone(name string) *api.Zone
	File(id string) *api.Secret
	FileVersion(id string, version uint64) *api.SecretVersion
	TasksByNode(id string) []*api.Task
}

// version identifies one version of a secret or config. This package treats both alike, because
// tasks get both as files.
type version struct {
	secretID string
	number   uint64
}

// String returns the ID of the version's record.
func (v version) String() string { return fmt.Sprintf("%s@%d", v.secretID, v.number) }

func (v version) compare(w version) int {
	return cmp.Or(cmp.Compare(v.secretID, w.secretID), cmp.Compare(v.number, w.number))
}

// assignment is the set of tasks and secrets that a node should have. It holds the tasks by
// ID, and the size in bytes of each secret version.
type assignment struct {
	zone    string
	tasks   map[string]*api.Task
	secrets map[version]int
}

// holding is what a node has been sent. It is like assignment, but keeps no records of tasks,
// because the store replaces each record as soon as the node reports on the task.
type holding struct {
	tasks   map[string]*heldTask
	secrets map[version]int
}

// heldTask holds the fields of a task that decide whether its node needs an update.
type heldTask struct {
	spec      *api.TaskSpec
	desired   api.TaskState
	refreshes uint32
	expected  uint32 // the number of expected volumes, which only falls
	nextImage *api.NextImage
}

func newHolding() holding { return holding{map[string]*heldTask{}, map[version]int{}} }

// refusal records why a task that is placed on a node is not sent to that node.
type refusal struct{ taskID, reason string }

// wanted returns the assignment that the node should have according to v. It also returns the tasks
// that are placed on the node but must not be sent to it (I6). broken holds the secret versions
// that could not be decrypted. Pure.
//
// A secret version is included only while a task refers to it that has not ended and whose desired
// state is running. An ended task stays in the assignment until its record is deleted, if there is
// room, so that its logs can be read. An orphaned task is left out, so the node wipes it.
//
// The assignment is empty while the zone in the node's leaf differs from the zone in its record. It
// is also empty for a node that is moving to another zone, once its tasks have ended.
func wanted(v view, nodeID, leafZone string, broken map[version]string) (assignment, []refusal) {
	node := v.Node(nodeID)
	want := assignment{zone: node.GetZone(), tasks: map[string]*api.Task{}, secrets: map[version]int{}}
	if node == nil || node.GetZone() != leafZone || leaving(v, nodeID) != nil {
		return want, nil
	}
	declared := map[string]bool{}
	known := func(zone string) bool {
		is, asked := declared[zone]
		if !asked {
			is = v.Zone(zone) != nil
			declared[zone] = is
		}
		return is
	}
	var refused []refusal
	var ended []*api.Task
	for _, task := range v.TasksByNode(nodeID) {
		state := task.GetStatus().GetState()
		if task.GetNodeId() != nodeID || state == api.TaskState_TASK_ORPHANED {
			continue
		}
		if state.Ended() {
			ended = append(ended, task)
			continue
		}
		needs, reason := deliverable(v, node, task, known, broken)
		if reason != "" {
			refused = append(refused, refusal{task.GetId(), reason})
			continue
		}
		want.tasks[task.GetId()] = task
		maps.Copy(want.secrets, needs)
	}
	// Sort the newest first, because a node accepts only warden.AssignTasksMax tasks.
	slices.SortFunc(ended, func(a, b *api.Task) int {
		return cmp.Or(cmp.Compare(b.GetMeta().GetIndex(), a.GetMeta().GetIndex()), cmp.Compare(a.GetId(), b.GetId()))
	})
	for _, task := range ended {
		if len(want.tasks) >= warden.AssignTasksMax {
			break
		}
		// A node wipes the values of a maker's complete task when it is told to stop the task.
		holdsValues := task.GetSpec().GetMakes() != nil && task.GetStatus().GetState() == api.TaskState_TASK_COMPLETE
		if task.GetDesiredState() == api.TaskState_TASK_RUNNING && !holdsValues {
			task = api.Clone(task)
			// The node must not start an ended task again, whatever its own state of the task is.
			task.DesiredState = api.TaskState_TASK_SHUTDOWN
		}
		if _, reason := deliverable(v, node, task, known, broken); reason == "" {
			want.tasks[task.GetId()] = task
		}
	}
	return want, refused
}

// deliverable returns the secret versions that the task needs on the node, or why the node must not
// get the task.
func deliverable(v view, node *api.Node, task *api.Task, known func(string) bool, broken map[version]string) (map[version]int, string) {
	if d := policy.TaskMayRun(task.GetSpec().GetZone(), node.GetZone(), known); !d.Allow {
		return nil, d.Reason
	}
	// An older daemon may ignore a setting that it does not know, and run the task without it.
	isNew := task.GetDesiredState() == api.TaskState_TASK_RUNNING && task.GetStatus().GetState() <= api.TaskState_TASK_ASSIGNED
	if isNew && node.NeedsUpgrade() {
		return nil, "the node waits for its upgrade"
	}
	if task.GetDesiredState() != api.TaskState_TASK_RUNNING || task.GetStatus().GetState().Ended() {
		return nil, "" // A task that must stop or has ended needs no secrets.
	}
	needs := map[version]int{}
	for _, ref := range task.GetSpec().Files() {
		ver := version{ref.GetSecretId(), ref.GetVersion()}
		secret, record := v.File(ver.secretID), v.FileVersion(ver.secretID, ver.number)
		if secret == nil || record == nil {
			return nil, fmt.Sprintf("secret %s does not exist", ver)
		}
		if d := policy.SecretMayEnter(secret.GetZones(), node.GetZone(), known); !d.Allow {
			return nil, fmt.Sprintf("secret %s: %s", ver, d.Reason)
		}
		if why, bad := broken[ver]; bad {
			return nil, fmt.Sprintf("secret %s cannot be opened: %s", ver, why)
		}
		needs[ver] = int(min(record.GetSizeBytes(), warden.ConfigBytesMax))
	}
	for _, ref := range neededLogins(task) {
		ver := version{ref.GetSecretId(), ref.GetVersion()}
		secret, record := v.File(ver.secretID), v.FileVersion(ver.secretID, ver.number)
		if _, bad := broken[ver]; secret.GetLogin() != nil && record != nil && !bad && policy.SecretMayEnter(secret.GetZones(), node.GetZone(), known).Allow {
			// A deleted or changed login does not hold the task back, because the node may have the
			// image already.
			needs[ver] = int(min(record.GetSizeBytes(), warden.SecretBytesMax))
		}
	}
	return needs, ""
}

// values returns the references to all secrets, configs and registry logins that the task may need.
func values(task *api.Task) []*api.SecretReference {
	return append(slices.Clip(task.GetSpec().Files()), task.Logins()...)
}

// change is one step from one assignment towards another. The slices are sorted by ID.
type change struct {
	zone        string
	dropTasks   []string
	dropSecrets []version
	addSecrets  []version
	addTasks    []*api.Task
	more        bool // a further change is needed after this one
}

func (c change) empty() bool {
	return len(c.dropTasks)+len(c.dropSecrets)+len(c.addSecrets)+len(c.addTasks) == 0
}

// diff returns the next change from have towards want. The change contains the removals, and as
// many additions as fit into bytesMax, but at least one. A task is added together with its secrets,
// or after them. Applying changes until more is false results in want. Pure.
func diff(have holding, want assignment, bytesMax int) change {
	c := change{zone: want.zone}
	for _, id := range slices.Sorted(maps.Keys(have.tasks)) {
		if want.tasks[id] == nil {
			c.dropTasks = append(c.dropTasks, id)
		}
	}
	c.add(have, want, bytesMax)
	// Keep the old secret versions of tasks whose update is not in this change, because the node
	// may still start these tasks with them.
	keep := map[version]bool{}
	if c.more {
		told := map[string]bool{}
		for _, task := range c.addTasks {
			told[task.GetId()] = true
		}
		for id, task := range have.tasks {
			if want.tasks[id] != nil && !told[id] {
				for _, ref := range task.spec.Files() {
					keep[version{ref.GetSecretId(), ref.GetVersion()}] = true
				}
			}
		}
	}
	for _, ver := range slices.SortedFunc(maps.Keys(have.secrets), version.compare) {
		if _, ok := want.secrets[ver]; !ok && !keep[ver] {
			c.dropSecrets = append(c.dropSecrets, ver)
		}
	}
	slices.SortFunc(c.addSecrets, version.compare)
	return c
}

// add fills the change with the tasks and secrets that the node lacks, until room bytes are used
// up.
func (c *change) add(have holding, want assignment, room int) {
	added := map[version]bool{}
	for _, id := range slices.Sorted(maps.Keys(want.tasks)) {
		task := want.tasks[id]
		if old := have.tasks[id]; old != nil && old.desired == task.GetDesiredState() && old.refreshes == task.GetRefreshes() &&
			int(old.expected) == len(task.GetExpectedVolumes()) && proto.Equal(old.nextImage, task.GetNextImage()) {
			continue
		}
		if task.GetDesiredState() == api.TaskState_TASK_RUNNING {
			for _, ref := range values(task) {
				ver := version{ref.GetSecretId(), ref.GetVersion()}
				if _, ok := have.secrets[ver]; ok || added[ver] {
					continue
				}
				if _, needed := want.secrets[ver]; !needed { // a login that the node does not get
					continue
				}
				if room <= 0 {
					c.more = true
					return
				}
				added[ver] = true
				c.addSecrets = append(c.addSecrets, ver)
				room -= want.secrets[ver] + 64
			}
		}
		if room <= 0 {
			c.more = true
			return
		}
		c.addTasks = append(c.addTasks, task)
		room -= proto.Size(task)
	}
}

// apply returns what the node holds after applying the change to have. sizes holds the sizes
// of the added secrets.
func (c change) apply(have holding, sizes map[version]int) holding {
	next := holding{tasks: maps.Clone(have.tasks), secrets: maps.Clone(have.secrets)}
	for _, id := range c.dropTasks {
		delete(next.tasks, id)
	}
	for _, ver := range c.dropSecrets {
		delete(next.secrets, ver)
	}
	for _, ver := range c.addSecrets {
		next.secrets[ver] = sizes[ver]
	}
	for _, task := range c.addTasks {
		next.tasks[task.GetId()] = &heldTask{spec: task.GetSpec(), desired: task.GetDesiredState(), refreshes: task.GetRefreshes(),
			expected: uint32(len(task.GetExpectedVolumes())), nextImage: task.GetNextImage()}
	}
	return next
}

// set returns the change as a message without the values of the secrets.
func (c change) set(sequence uint64, complete bool) *api.AssignmentSet {
	set := &api.AssignmentSet{Sequence: sequence, Complete: complete, PutTasks: c.addTasks, RemoveTasks: c.dropTasks, Zone: c.zone}
	for _, ver := range c.dropSecrets {
		set.RemoveSecrets = append(set.RemoveSecrets, ver.String())
	}
	return set
}
