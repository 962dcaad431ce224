package state

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
)

// Record is the interface that all records implement. A record is the protobuf message itself, such
// as *api.Node.
type Record interface {
	proto.Message
	GetId() string
	GetMeta() *api.Meta
}

// Names of the indexes.
const (
	byID      = "id"
	byName    = "name"
	byZone    = "zone"
	byKey     = "key"
	bySubject = "subject"
	byNode    = "node"
	byService = "service"
	byPresent = "present" // like byService, but without the tasks that are Past
	bySecret  = "secret"  // by the ID of a secret or config, which never share an ID
	bySeq     = "seq"
	byManager = "manager" // current and future managers, all under the key yes
	byTunnel  = "tunnel"  // nodes by the hashes of their tunnel keys
	byNetwork = "network"
	byPort    = "port"   // services by published port; see portKey
	byBars    = "bars"   // services with anti-affinities, all under the key yes
	byVolume  = "volume" // tasks by the IDs of the volumes that they hold
	byWriter  = "writer" // tasks that may write to a share or a bind mount; see writerKey

	byRounds    = "rounds"   // jobs with rounds, all under the key yes
	byStolen    = "stolen"   // exposures with a theft, all under the key yes
	byMade      = "made"     // makers by the names of their secrets
	byRegistry  = "registry" // logins by the host of their registry
	byLowerName = "lower"    // like byName, but in lower case
	byFolded    = "folded"   // nodes by host name; see folded
	byRequest   = "request"  // results by request ID
)

const yes = "yes"

// requests is the table that holds the results of the latest commands. It has no index byID, so no
// search for a record finds a result.
const requests = api.Kind_KIND_UNSPECIFIED

// kinds lists all kinds in the order in which snapshots hold them.
var kinds = []api.Kind{
	api.Kind_KIND_CLUSTER, api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_ZONE, api.Kind_KIND_TOKEN,
	api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_SECRET, api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_EXPOSURE,
	api.Kind_KIND_NETWORK, api.Kind_KIND_ADDRESS_BLOCK, api.Kind_KIND_CONFIG, api.Kind_KIND_CONFIG_VERSION,
	api.Kind_KIND_VOLUME, api.Kind_KIND_OPERATOR, api.Kind_KIND_CHARTER_ITEM,
}

// index describes one order of a table.
type index struct {
	name string
	// Either key or keys gives the keys of a record. Empty keys are left out unless always is set.
	key     func(any) string
	keys    func(any) []string
	always  bool
	unique  bool // a record replaces another one with the same key, so the rules must prevent that
	slotted bool // the keys come from slotKey, and a service's ID matches all its slots
	tree    int  // the position in db.trees
}

// appendKeys appends the keys of a row, which may be nil.
func (i *index) appendKeys(to []string, r *row) []string {
	switch {
	case r == nil:
	case i.key != nil:
		if key := i.key(r.record); key != "" || i.always {
			to = append(to, key)
		}
	default:
		to = slices.DeleteFunc(append(to, i.keys(r.record)...), func(key string) bool { return key == "" })
	}
	return to
}

// indexOf returns an index of the kind's table, or nil if the table has none of this name.
func indexOf(kind api.Kind, name string) *index {
	if kind < 0 || int(kind) >= len(schema) {
		return nil
	}
	for _, i := range schema[kind] {
		if i.name == name {
			return i
		}
	}
	return nil
}

// schema holds the indexes of each table, by kind. The first index of a table is that of the IDs.
var schema = newSchema()

func newSchema() [][]*index {
	s, trees := make([][]*index, slices.Max(kinds)+1), 0
	add := func(kind api.Kind, indexes ...*index) {
		for _, i := range indexes {
			i.tree = trees
			trees++
		}
		s[kind] = indexes
	}
	unique := func(name string, key func(any) string) *index { return &index{name: name, key: key, unique: true} }
	one := func(name string, key func(any) string) *index { return &index{name: name, key: key} }
	many := func(name string, keys func(any) []string) *index { return &index{name: name, keys: keys} }
	slotted := func(name string, key func(any) string) *index { return &index{name: name, key: key, slotted: true} }
	id := func() *index { return unique(byID, func(o any) string { return o.(Record).GetId() }) }
	add(api.Kind_KIND_CLUSTER, id())
	add(api.Kind_KIND_NODE, id(),
		&index{name: byName, always: true, key: func(o any) string { return o.(*api.Node).GetHostname() }},
		one(byFolded, func(o any) string { return foldedKey(o.(*api.Node).GetHostname()) }),
		many(byZone, func(o any) []string { return zonesOf(o.(*api.Node)) }),
		many(byKey, func(o any) []string { return nodeKeys(o.(*api.Node)) }),
		many(byTunnel, func(o any) []string { return tunnelKeyHashes(o.(*api.Node).GetNetwork().GetKeys()) }),
		one(byManager, func(o any) string {
			if isManager(o.(*api.Node)) {
				return yes
			}
			return ""
		}))
	add(api.Kind_KIND_TOMBSTONE, id(),
		many(byKey, func(o any) []string { return hashKeys(o.(*api.Tombstone).GetKeyHashes()...) }))
	add(api.Kind_KIND_ZONE, id(),
		unique(byName, func(o any) string { return o.(*api.Zone).GetName() }))
	add(api.Kind_KIND_TOKEN, id())
	add(api.Kind_KIND_SERVICE, id(),
		unique(byName, func(o any) string { return o.(*api.Service).GetSpec().GetName() }),
		unique(byLowerName, lowerName),
		one(byZone, func(o any) string { return o.(*api.Service).GetSpec().GetTask().GetZone() }),
		many(bySecret, func(o any) []string { return secretIDs(o.(*api.Service).GetSpec().GetTask()) }),
		many(byNetwork, func(o any) []string { return o.(*api.Service).GetSpec().GetTask().NetworkIDs() }),
		many(byPort, func(o any) []string { return portKeys(o.(*api.Service)) }),
		many(byMade, func(o any) []string { return o.(*api.Service).GetSpec().GetTask().GetMakes().Names() }),
		one(byRounds, func(o any) string {
			if o.(*api.Service).GetRounds() != nil {
				return yes
			}
			return ""
		}),
		one(byBars, func(o any) string {
			if len(o.(*api.Service).GetSpec().GetPlacement().GetAntiAffinities()) > 0 {
				return yes
			}
			return ""
		}))
	add(api.Kind_KIND_TASK, id(),
		one(byNode, func(o any) string { return o.(*api.Task).GetNodeId() }),
		slotted(byService, func(o any) string { return slotKey(o.(*api.Task).GetServiceId(), o.(*api.Task).GetSlot()) }),
		slotted(byPresent, func(o any) string {
			if o.(*api.Task).Past() {
				return ""
			}
			return slotKey(o.(*api.Task).GetServiceId(), o.(*api.Task).GetSlot())
		}),
		many(bySecret, func(o any) []string { return secretIDs(o.(*api.Task).GetSpec()) }),
		many(byVolume, func(o any) []string { return volumeIDs(o.(*api.Task)) }),
		one(byWriter, func(o any) string {
			if t := o.(*api.Task); t.Holds() && t.GetSpec().SharedFolder() != "" {
				return writerKey(t)
			}
			return ""
		}))
	for _, kind := range []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG} {
		add(kind, id(),
			unique(byName, func(o any) string { return o.(*api.Secret).GetName() }),
			unique(byLowerName, lowerName),
			one(byRegistry, func(o any) string { return o.(*api.Secret).GetLogin().GetRegistry() }),
			many(byZone, func(o any) []string { return o.(*api.Secret).GetZones() }))
		add(versionsOf(kind), id(),
			one(bySecret, func(o any) string { return o.(*api.SecretVersion).GetSecretId() }))
	}
	add(api.Kind_KIND_EXPOSURE, id(),
		one(byStolen, func(o any) string {
			if o.(*api.Exposure).GetTheft() != nil {
				return yes
			}
			return ""
		}),
		one(byName, func(o any) string {
			if e := o.(*api.Exposure); e.GetFingerprint() != nil || e.GetSameValue() {
				return fingerprintKey(e.GetSecretName(), e.GetRegistry())
			}
			return ""
		}),
		one(byNode, func(o any) string { return o.(*api.Exposure).GetNodeId() }),
		one(bySecret, func(o any) string { return o.(*api.Exposure).GetSecretId() }))
	add(api.Kind_KIND_NETWORK, id(),
		unique(byName, func(o any) string { return o.(*api.Network).GetName() }),
		unique(byLowerName, lowerName),
		many(byZone, func(o any) []string { return o.(*api.Network).GetZones() }))
	add(api.Kind_KIND_ADDRESS_BLOCK, id(),
		one(byNode, func(o any) string { return o.(*api.AddressBlock).GetNodeId() }),
		one(byNetwork, func(o any) string { return o.(*api.AddressBlock).GetNetworkId() }))
	add(api.Kind_KIND_VOLUME, id(),
		one(byName, func(o any) string { return o.(*api.Volume).GetName() }),
		one(byNode, func(o any) string { return o.(*api.Volume).GetNodeId() }))
	add(api.Kind_KIND_OPERATOR, id(),
		unique(byName, func(o any) string { return o.(*api.Operator).GetName() }),
		many(byZone, func(o any) []string { return o.(*api.Operator).Zones() }),
		many(byKey, func(o any) []string { return operatorKeys(o.(*api.Operator)) }),
		many(bySubject, func(o any) []string { return o.(*api.Operator).GetSubjects() }))
	add(api.Kind_KIND_CHARTER_ITEM, id())
	add(requests,
		unique(byRequest, func(o any) string { return o.(*api.StoredResult).GetRequestId() }),
		unique(bySeq, func(o any) string { return seq(o.(*api.StoredResult).GetResult().GetIndex()) }))
	return s
}

// seq formats a raft index so that the strings sort in numeric order.
func seq(index uint64) string { return string(binary.BigEndian.AppendUint64(nil, index)) }

// versionsOf returns the kind of the version records that belong to kind, which is KIND_SECRET or
// KIND_CONFIG.
func versionsOf(kind api.Kind) api.Kind {
	if kind == api.Kind_KIND_CONFIG {
		return api.Kind_KIND_CONFIG_VERSION
	}
	return api.Kind_KIND_SECRET_VERSION
}

// Wrap returns the record as an Object. It panics if r is not one of the stored types.
func Wrap(r Record) *api.Object {
	switch r := r.(type) {
	case *api.Cluster:
		return &api.Object{Of: &api.Object_Cluster{Cluster: r}}
	case *api.Node:
		return &api.Object{Of: &api.Object_Node{Node: r}}
	case *api.Tombstone:
		return &api.Object{Of: &api.Object_Tombstone{Tombstone: r}}
	case *api.Zone:
		return &api.Object{Of: &api.Object_Zone{Zone: r}}
	case *api.Token:
		return &api.Object{Of: &api.Object_Token{Token: r}}
	case *api.Service:
		return &api.Object{Of: &api.Object_Service{Service: r}}
	case *api.Task:
		return &api.Object{Of: &api.Object_Task{Task: r}}
	case *api.Secret:
		if r.GetConfig() {
			return &api.Object{Of: &api.Object_Config{Config: r}}
		}
		return &api.Object{Of: &api.Object_Secret{Secret: r}}
	case *api.SecretVersion:
		if r.GetConfig() {
			return &api.Object{Of: &api.Object_ConfigVersion{ConfigVersion: r}}
		}
		return &api.Object{Of: &api.Object_SecretVersion{SecretVersion: r}}
	case *api.Exposure:
		return &api.Object{Of: &api.Object_Exposure{Exposure: r}}
	case *api.Network:
		return &api.Object{Of: &api.Object_Network{Network: r}}
	case *api.AddressBlock:
		return &api.Object{Of: &api.Object_AddressBlock{AddressBlock: r}}
	case *api.Volume:
		return &api.Object{Of: &api.Object_Volume{Volume: r}}
	case *api.Operator:
		return &api.Object{Of: &api.Object_Operator{Operator: r}}
	case *api.CharterItem:
		return &api.Object{Of: &api.Object_CharterItem{CharterItem: r}}
	}
	panic(fmt.Sprintf("%T is no record", r))
}

// Unwrap is the inverse of Wrap. An empty object gives KIND_UNSPECIFIED and nil.
func Unwrap(o *api.Object) (api.Kind, Record) {
	switch of := o.GetOf().(type) {
	case *api.Object_Cluster:
		return api.Kind_KIND_CLUSTER, of.Cluster
	case *api.Object_Node:
		return api.Kind_KIND_NODE, of.Node
	case *api.Object_Tombstone:
		return api.Kind_KIND_TOMBSTONE, of.Tombstone
	case *api.Object_Zone:
		return api.Kind_KIND_ZONE, of.Zone
	case *api.Object_Token:
		return api.Kind_KIND_TOKEN, of.Token
	case *api.Object_Service:
		return api.Kind_KIND_SERVICE, of.Service
	case *api.Object_Task:
		return api.Kind_KIND_TASK, of.Task
	case *api.Object_Secret:
		return api.Kind_KIND_SECRET, of.Secret
	case *api.Object_SecretVersion:
		return api.Kind_KIND_SECRET_VERSION, of.SecretVersion
	case *api.Object_Exposure:
		return api.Kind_KIND_EXPOSURE, of.Exposure
	case *api.Object_Network:
		return api.Kind_KIND_NETWORK, of.Network
	case *api.Object_AddressBlock:
		return api.Kind_KIND_ADDRESS_BLOCK, of.AddressBlock
	case *api.Object_Config:
		return api.Kind_KIND_CONFIG, of.Config
	case *api.Object_ConfigVersion:
		return api.Kind_KIND_CONFIG_VERSION, of.ConfigVersion
	case *api.Object_Volume:
		return api.Kind_KIND_VOLUME, of.Volume
	case *api.Object_Operator:
		return api.Kind_KIND_OPERATOR, of.Operator
	case *api.Object_CharterItem:
		return api.Kind_KIND_CHARTER_ITEM, of.CharterItem
	}
	return api.Kind_KIND_UNSPECIFIED, nil
}

// setMeta replaces the metadata of a record. The record must not be shared yet.
func setMeta(r Record, m *api.Meta) {
	switch r := r.(type) {
	case *api.Cluster:
		r.Meta = m
	case *api.Node:
		r.Meta = m
	case *api.Tombstone:
		r.Meta = m
	case *api.Zone:
		r.Meta = m
	case *api.Token:
		r.Meta = m
	case *api.Service:
		r.Meta = m
	case *api.Task:
		r.Meta = m
	case *api.Secret:
		r.Meta = m
	case *api.SecretVersion:
		r.Meta = m
	case *api.Exposure:
		r.Meta = m
	case *api.Network:
		r.Meta = m
	case *api.AddressBlock:
		r.Meta = m
	case *api.Volume:
		r.Meta = m
	case *api.Operator:
		r.Meta = m
	case *api.CharterItem:
		r.Meta = m
	}
}

// nodeKeys returns the hashes of the node's current key, its next key and the key that it joined
// with.
func nodeKeys(n *api.Node) []string {
	return hashKeys(n.GetKeyHash(), n.GetNextKeyHash(), n.GetJoinKeyHash())
}

// hashKeys returns the distinct, non-empty hashes in hexadecimal.
func hashKeys(hashes ...[]byte) []string {
	var out []string
	seen := map[string]bool{"": true}
	for _, h := range hashes {
		if s := hex.EncodeToString(h); !seen[s] {
			seen[s] = true
			out = append(out, s)
		}
	}
	return out
}

// tunnelKeyHashes returns the hashes of the public keys in hexadecimal.
func tunnelKeyHashes(keys []*api.TunnelKey) []string {
	var hashes [][]byte
	for _, k := range keys {
		h := sha256.Sum256(k.GetPublicKey())
		hashes = append(hashes, h[:])
	}
	return hashKeys(hashes...)
}

// portKey returns the index key of a host port, such as "80/tcp".
func portKey(protocol api.Protocol, port uint32) string {
	return fmt.Sprintf("%d/%s", port, protocol.Word())
}

// portKeys returns the distinct ports that the service publishes.
func portKeys(s *api.Service) []string {
	var out []string
	for _, p := range s.GetPorts() {
		out = append(out, portKey(p.GetProtocol(), p.GetPublished()))
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// secretIDs returns the distinct IDs of the secrets and configs that a task uses.
func secretIDs(spec *api.TaskSpec) []string {
	var out []string
	seen := map[string]bool{"": true}
	for _, r := range spec.Files() {
		if id := r.GetSecretId(); !seen[id] {
			seen[id] = true
			out = append(out, id)
		}
	}
	return out
}
