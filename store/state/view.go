package state

import (
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/releases"
)

// View is the state at one raft index. It is immutable and consistent, takes no locks, and is safe
// for concurrent use. A getter returns nil if the record does not exist. Lists are sorted by ID
// unless their comment says otherwise. Callers must not modify the returned messages; use api.Clone
// to make a changed version.
type View struct {
	db    *db
	index uint64
	time  int64
	sight *sight // nil unless Narrow made the view
	cursors
	log *auditLog // a pointer, so that View stays comparable
}

// Index returns the raft index of the last command applied.
func (v *View) Index() uint64 { return v.index }

// Time returns the time of the last command in Unix nanoseconds. It decreases only when an operator
// resets the time.
func (v *View) Time() int64 { return v.time }

// AsOf returns the view with its time advanced to now. Call it before Authorise, AuthoriseExec or
// AuthorisePull, because a grant may have ended since the last command.
func (v *View) AsOf(now int64) *View {
	later := *v
	later.time = max(v.time, now)
	return &later
}

// Only returns a view that has only the records of the given kinds. A watcher can keep such a view
// without keeping outdated records of other kinds in memory.
func (v *View) Only(kinds ...api.Kind) *View {
	part := *v
	part.db = emptyDB.edit()
	for _, kind := range kinds {
		for _, i := range schema[kind] {
			part.db.trees[i.tree] = v.db.trees[i.tree]
		}
	}
	return &part
}

var emptyDB = newDB()

// Cluster returns the cluster record.
func (v *View) Cluster() *api.Cluster {
	c := v.db.cluster()
	if c == nil || v.sight == nil {
		return c
	}
	return get[*api.Cluster](v, api.Kind_KIND_CLUSTER, c.GetId())
}

// ApplyVersion returns the version of the rules in force, or 0 if there is no cluster yet. See
// warden.ApplyVersion.
func (v *View) ApplyVersion() uint32 { return v.Cluster().GetApplyVersion() }

// KnowsRules returns CodeUnsupported for a manager that does not know the rules in force, because
// that manager would judge commands differently from the others. version is the newest apply
// version that the manager knows. The first release reports no version, so 0 counts as 1.
func (v *View) KnowsRules(version uint32) error {
	version = max(1, version)
	if version >= v.ApplyVersion() {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, "",
		"its version of Warden is too old to be a manager here: it runs release %s, and the cluster follows the rules of %s",
		releases.Of(version), releases.Of(v.ApplyVersion())), "install the version of Warden that the other managers run")
}

// Node returns the node with the ID.
func (v *View) Node(id string) *api.Node { return get[*api.Node](v, api.Kind_KIND_NODE, id) }

// Nodes returns all nodes.
func (v *View) Nodes() []*api.Node { return all[*api.Node](v, api.Kind_KIND_NODE) }

// NodesByKey returns the nodes whose current key, next key or join key has the hash.
func (v *View) NodesByKey(hash []byte) []*api.Node {
	return list[*api.Node](v.txn(), api.Kind_KIND_NODE, byKey, hex.EncodeToString(hash))
}

// Managers returns the nodes whose role or desired role is manager.
func (v *View) Managers() []*api.Node {
	return list[*api.Node](v.txn(), api.Kind_KIND_NODE, byManager, yes)
}

// Tombstone returns the tombstone of the node ID.
func (v *View) Tombstone(id string) *api.Tombstone {
	return get[*api.Tombstone](v, api.Kind_KIND_TOMBSTONE, id)
}

// Tombstones returns all tombstones.
func (v *View) Tombstones() []*api.Tombstone {
	return all[*api.Tombstone](v, api.Kind_KIND_TOMBSTONE)
}

// ManagerEvicted returns the raft index of the latest eviction of a node that may have held the
// managers' data, or 0 if there was none. It scans all tombstones.
func (v *View) ManagerEvicted() uint64 {
	var index uint64
	for _, t := range v.Tombstones() {
		if t.WasManager {
			index = max(index, t.GetMeta().GetIndex())
		}
	}
	return index
}

// TombstoneByKey returns the tombstone of a node that had the key with this hash.
func (v *View) TombstoneByKey(hash []byte) *api.Tombstone {
	return first[*api.Tombstone](v.txn(), api.Kind_KIND_TOMBSTONE, byKey, hex.EncodeToString(hash))
}

// Zone returns the zone with the name.
func (v *View) Zone(name string) *api.Zone {
	return first[*api.Zone](v.txn(), api.Kind_KIND_ZONE, byName, name)
}

// Zones returns all zones.
func (v *View) Zones() []*api.Zone { return all[*api.Zone](v, api.Kind_KIND_ZONE) }

// Token returns the join token with the ID.
func (v *View) Token(id string) *api.Token { return get[*api.Token](v, api.Kind_KIND_TOKEN, id) }

// Tokens returns all join tokens, including expired, revoked and used-up tokens that are still
// stored.
func (v *View) Tokens() []*api.Token { return all[*api.Token](v, api.Kind_KIND_TOKEN) }

// Service returns the service with the ID.
func (v *View) Service(id string) *api.Service {
	return get[*api.Service](v, api.Kind_KIND_SERVICE, id)
}

// ServiceByName returns the service with the name.
func (v *View) ServiceByName(name string) *api.Service {
	return first[*api.Service](v.txn(), api.Kind_KIND_SERVICE, byName, name)
}

// Services returns all services.
func (v *View) Services() []*api.Service { return all[*api.Service](v, api.Kind_KIND_SERVICE) }

// Task returns the task with the ID.
func (v *View) Task(id string) *api.Task { return get[*api.Task](v, api.Kind_KIND_TASK, id) }

// Tasks returns all tasks.
func (v *View) Tasks() []*api.Task { return all[*api.Task](v, api.Kind_KIND_TASK) }

// TasksByNode returns the tasks that were placed on the node, including those that have ended.
func (v *View) TasksByNode(id string) []*api.Task {
	return list[*api.Task](v.txn(), api.Kind_KIND_TASK, byNode, id)
}

// TasksByService returns the tasks of the service, ordered by slot. It also works after the service
// was removed.
func (v *View) TasksByService(id string) []*api.Task {
	return list[*api.Task](v.txn(), api.Kind_KIND_TASK, byService, id)
}

// PresentTasks returns all tasks except those that are Past, ordered by service and slot.
func (v *View) PresentTasks() []*api.Task {
	return slices.Collect(selected[*api.Task](v.txn(), onwards(api.Kind_KIND_TASK, byPresent, "")))
}

// PresentByService is like TasksByService, but leaves out the tasks that are Past.
func (v *View) PresentByService(id string) []*api.Task {
	return list[*api.Task](v.txn(), api.Kind_KIND_TASK, byPresent, id)
}

// TasksBySlot returns the tasks in one slot of the service, including those that are Past.
func (v *View) TasksBySlot(serviceID string, slot uint64) []*api.Task {
	return slices.Collect(selected[*api.Task](v.txn(), prefixed(api.Kind_KIND_TASK, byService, slotKey(serviceID, slot))))
}

// Secret returns the secret with the ID.
func (v *View) Secret(id string) *api.Secret { return get[*api.Secret](v, api.Kind_KIND_SECRET, id) }

// SecretByName returns the secret with the name.
func (v *View) SecretByName(name string) *api.Secret {
	return first[*api.Secret](v.txn(), api.Kind_KIND_SECRET, byName, name)
}

// Login returns the login that has the registry's name, or nil. Logins returns those of all zones.
func (v *View) Login(registry string) *api.Secret { return firstLogin(v.txn(), registry) }

// Secrets returns all secrets.
func (v *View) Secrets() []*api.Secret { return all[*api.Secret](v, api.Kind_KIND_SECRET) }

// Configs returns all configs.
func (v *View) Configs() []*api.Secret { return all[*api.Secret](v, api.Kind_KIND_CONFIG) }

// SecretVersion returns one version of a secret.
func (v *View) SecretVersion(secretID string, version uint64) *api.SecretVersion {
	return get[*api.SecretVersion](v, api.Kind_KIND_SECRET_VERSION, SecretVersionID(secretID, version))
}

// SecretVersions returns the versions of the secret or config, sorted by version.
func (v *View) SecretVersions(secretID string) []*api.SecretVersion {
	out := list[*api.SecretVersion](v.txn(), api.Kind_KIND_SECRET_VERSION, bySecret, secretID)
	if len(out) == 0 {
		out = list[*api.SecretVersion](v.txn(), api.Kind_KIND_CONFIG_VERSION, bySecret, secretID)
	}
	slices.SortFunc(out, func(a, b *api.SecretVersion) int {
		switch {
		case a.GetVersion() < b.GetVersion():
			return -1
		case a.GetVersion() > b.GetVersion():
			return 1
		}
		return 0
	})
	return out
}

// Config returns the config with the ID.
func (v *View) Config(id string) *api.Secret { return get[*api.Secret](v, api.Kind_KIND_CONFIG, id) }

// FileByName returns the secret or config with the name. kind is KIND_SECRET or KIND_CONFIG.
func (v *View) FileByName(kind api.Kind, name string) *api.Secret {
	return first[*api.Secret](v.txn(), kind, byName, name)
}

// ConfigVersion returns one version of a config.
func (v *View) ConfigVersion(configID string, version uint64) *api.SecretVersion {
	return get[*api.SecretVersion](v, api.Kind_KIND_CONFIG_VERSION, SecretVersionID(configID, version))
}

// File returns the secret or config with the ID. A secret and a config never share an ID.
func (v *View) File(id string) *api.Secret {
	if s := v.Secret(id); s != nil {
		return s
	}
	return v.Config(id)
}

// FileVersion returns one version of a secret or config.
func (v *View) FileVersion(id string, version uint64) *api.SecretVersion {
	if s := v.SecretVersion(id, version); s != nil {
		return s
	}
	return v.ConfigVersion(id, version)
}

// ExposuresByNode returns the records of the secret versions that the node may have seen.
func (v *View) ExposuresByNode(id string) []*api.Exposure {
	return list[*api.Exposure](v.txn(), api.Kind_KIND_EXPOSURE, byNode, id)
}

// Exposures returns all exposures.
func (v *View) Exposures() []*api.Exposure { return all[*api.Exposure](v, api.Kind_KIND_EXPOSURE) }

// Network returns the network with the ID.
func (v *View) Network(id string) *api.Network {
	return get[*api.Network](v, api.Kind_KIND_NETWORK, id)
}

// NetworkByName returns the network with the name.
func (v *View) NetworkByName(name string) *api.Network {
	return first[*api.Network](v.txn(), api.Kind_KIND_NETWORK, byName, name)
}

// Networks returns all networks.
func (v *View) Networks() []*api.Network { return all[*api.Network](v, api.Kind_KIND_NETWORK) }

// ServicesByNetwork returns the services whose specs attach their tasks to the network.
func (v *View) ServicesByNetwork(id string) []*api.Service {
	return list[*api.Service](v.txn(), api.Kind_KIND_SERVICE, byNetwork, id)
}

// AddressBlocks returns all address blocks, ordered by address.
func (v *View) AddressBlocks() []*api.AddressBlock {
	return all[*api.AddressBlock](v, api.Kind_KIND_ADDRESS_BLOCK)
}

// BlocksByNode returns the address blocks for the node's tasks, ordered by address.
func (v *View) BlocksByNode(id string) []*api.AddressBlock {
	return list[*api.AddressBlock](v.txn(), api.Kind_KIND_ADDRESS_BLOCK, byNode, id)
}

// BlocksByNetwork returns the address blocks for the network's virtual IPs, ordered by address.
func (v *View) BlocksByNetwork(id string) []*api.AddressBlock {
	return list[*api.AddressBlock](v.txn(), api.Kind_KIND_ADDRESS_BLOCK, byNetwork, id)
}

// Volume returns the volume with the given name on the node.
func (v *View) Volume(nodeID, name string) *api.Volume {
	return get[*api.Volume](v, api.Kind_KIND_VOLUME, VolumeID(nodeID, name))
}

// Volumes returns all volumes, ordered by node.
func (v *View) Volumes() []*api.Volume { return all[*api.Volume](v, api.Kind_KIND_VOLUME) }

// VolumesByName returns the volumes with the name on all nodes, ordered by node.
func (v *View) VolumesByName(name string) []*api.Volume {
	return list[*api.Volume](v.txn(), api.Kind_KIND_VOLUME, byName, name)
}

// VolumesByNode returns the volumes of the node.
func (v *View) VolumesByNode(id string) []*api.Volume {
	return list[*api.Volume](v.txn(), api.Kind_KIND_VOLUME, byNode, id)
}

// TasksByVolume returns the tasks that use the volume and have not ended.
func (v *View) TasksByVolume(id string) []*api.Task {
	return list[*api.Task](v.txn(), api.Kind_KIND_TASK, byVolume, id)
}

// Result returns the stored result of the command with the request ID, or nil if none is stored.
// The result of a command with many operations lacks the record versions.
func (v *View) Result(requestID string) *api.Result {
	return first[*api.StoredResult](v.txn(), requests, byRequest, requestID).GetResult()
}

// Object returns the record of any kind with the ID, or nil.
func (v *View) Object(kind api.Kind, id string) *api.Object {
	if r := get[Record](v, kind, id); r != nil {
		return Wrap(r)
	}
	return nil
}

// SecretVersionID returns the ID of a secret version.
func SecretVersionID(secretID string, version uint64) string {
	return fmt.Sprintf("%s@%d", secretID, version)
}

// ExposureID returns the ID of the exposure of a secret version to a node.
func ExposureID(nodeID, secretID string, version uint64) string {
	return nodeID + "/" + SecretVersionID(secretID, version)
}

// Resolve returns the ID of the record that ref refers to. It tries ref first as an ID, then as a
// name, and last as an ID prefix of at least warden.IDPrefixMin characters. Zones, services,
// secrets, configs, networks and operators have names, and the name of a node is its host name.
// Resolve returns CodeInvalid, CodeNotFound, or CodeAmbiguous if several records match.
func (v *View) Resolve(kind api.Kind, ref string) (string, error) {
	noun := Noun(kind)
	op := "looking up the " + noun
	if !slices.Contains(kinds, kind) || ref == "" || len(ref) > warden.HostnameMax {
		return "", warden.Errorf(warden.CodeInvalid, op, "want an ID, a prefix of one, or a name")
	}
	if o := v.Object(kind, ref); o != nil {
		return ref, nil
	}
	if ids := v.named(kind, ref); len(ids) > 0 {
		return only(op, noun, ref, ids)
	}
	txn := v.txn()
	none := warden.Errorf(warden.CodeNotFound, op, "there is no %s %q", noun, ref)
	if other := otherSpelling(txn, kind, ref); other != "" {
		none = warden.Errorf(warden.CodeNotFound, op, "there is no %s %q, but there is %q", noun, ref, other)
	}
	ids := collectIDs(withPrefix[Record](txn, kind, ref))
	switch {
	case len(ids) == 0:
		return "", none
	case len(ref) < warden.IDPrefixMin:
		return "", warden.Hint(none, fmt.Sprintf("give at least %d characters of the ID", warden.IDPrefixMin))
	}
	return only(op, noun, ref, ids)
}

// Candidates is like Resolve, but returns the sorted IDs of all matching records, and accepts a
// prefix of any length, as Docker does.
func (v *View) Candidates(kind api.Kind, ref string) []string {
	if !slices.Contains(kinds, kind) || ref == "" || len(ref) > warden.HostnameMax {
		return nil
	}
	if v.Object(kind, ref) != nil {
		return []string{ref}
	}
	ids := v.named(kind, ref)
	if len(ids) == 0 {
		ids = collectIDs(withPrefix[Record](v.txn(), kind, ref))
	}
	slices.Sort(ids)
	return ids
}

// named returns the IDs of the records with this name.
func (v *View) named(kind api.Kind, name string) (ids []string) {
	switch kind {
	case api.Kind_KIND_NODE, api.Kind_KIND_ZONE, api.Kind_KIND_SERVICE, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_NETWORK, api.Kind_KIND_OPERATOR:
		ids = idsOf(v.txn(), kind, byName, name)
	}
	if kind == api.Kind_KIND_NODE && len(ids) == 0 {
		ids = idsOf(v.txn(), kind, byFolded, foldedKey(name))
	}
	return ids
}

func only(op, noun, ref string, ids []string) (string, error) {
	if len(ids) == 1 {
		return ids[0], nil
	}
	shown := ids[:min(len(ids), 4)]
	return "", warden.Hint(warden.Errorf(warden.CodeAmbiguous, op, "%q matches %d %ss (%s)", ref, len(ids), noun, strings.Join(shown, ", ")),
		"give more characters of the ID of the "+noun)
}

// Noun returns the name that users know the kind by, such as "secret version".
func Noun(kind api.Kind) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(kind.String(), "KIND_")), "_", " ")
}

func get[T Record](v *View, kind api.Kind, id string) T { return first[T](v.txn(), kind, byID, id) }

func all[T Record](v *View, kind api.Kind) []T {
	return slices.Collect(every[T](v.txn(), kind))
}

// first returns the first record that matches arg in the index, or nil.
func first[T any](txn source, kind api.Kind, index, arg string) T {
	if i := indexOf(kind, index); i != nil && i.unique {
		record, _ := txn.lookup(i, arg).(T)
		return record
	}
	var record T
	selected[T](txn, matching(kind, index, arg))(func(r T) bool { record = r; return false })
	return record
}

// idsOf returns the IDs of the records that match arg in the index.
func idsOf(txn source, kind api.Kind, index, arg string) []string {
	return collectIDs(each[Record](txn, kind, index, arg))
}

func collectIDs(records iter.Seq[Record]) (ids []string) {
	for r := range records {
		ids = append(ids, r.GetId())
	}
	return ids
}

// LastBackup returns the time at which the last backup was stored, in Unix nanoseconds, or 0.
func (v *View) LastBackup() int64 { return v.lastBackup }
