package state

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/hashicorp/go-memdb"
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

// Names of the indexes. memdb does not enforce that keys are unique; the rules do.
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

	byLowerName = "lower" // like byName, but in lower case
)

const yes = "yes"

// requests is the name of the table that holds the results of the latest commands, by request ID.
const requests = "requests"

// kinds lists all kinds in the order in which snapshots hold them.
var kinds = []api.Kind{
	api.Kind_KIND_CLUSTER, api.Kind_KIND_NODE, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_ZONE, api.Kind_KIND_TOKEN,
	api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_SECRET, api.Kind_KIND_SECRET_VERSION, api.Kind_KIND_EXPOSURE,
	api.Kind_KIND_NETWORK, api.Kind_KIND_ADDRESS_BLOCK, api.Kind_KIND_CONFIG, api.Kind_KIND_CONFIG_VERSION,
	api.Kind_KIND_VOLUME, api.Kind_KIND_OPERATOR, api.Kind_KIND_CHARTER_ITEM,
}

// table returns the name of a kind's table.
// The map lookup is used because k.String() is as slow as a lookup in the database.
func table(k api.Kind) string { return api.Kind_name[int32(k)] }

// one is an indexer that gives each record one key. A record whose key is empty is left out of the
// index.
type one func(any) string

// FromObject implements memdb.SingleIndexer.
func (f one) FromObject(o any) (bool, []byte, error) {
	s := f(o)
	return s != "", key(s), nil
}

// FromArgs implements memdb.Indexer.
func (f one) FromArgs(args ...any) ([]byte, error) { return fromArgs(args) }

// PrefixFromArgs implements memdb.PrefixIndexer.
func (f one) PrefixFromArgs(args ...any) ([]byte, error) {
	b, err := fromArgs(args)
	if err != nil {
		return nil, err
	}
	return b[:len(b)-1], nil
}

// always is like the indexer one, but also indexes records with an empty key. They sort first.
type always struct{ one }

// FromObject implements memdb.SingleIndexer.
func (f always) FromObject(o any) (bool, []byte, error) {
	_, at, err := f.one.FromObject(o)
	return true, at, err
}

// many is an indexer that gives each record any number of keys.
type many func(any) []string

// FromObject implements memdb.MultiIndexer.
func (f many) FromObject(o any) (bool, [][]byte, error) {
	var keys [][]byte
	for _, s := range f(o) {
		if s != "" {
			keys = append(keys, key(s))
		}
	}
	return len(keys) > 0, keys, nil
}

// FromArgs implements memdb.Indexer.
func (f many) FromArgs(args ...any) ([]byte, error) { return fromArgs(args) }

// key appends a zero byte to s, so that no key is a prefix of another key.
func key(s string) []byte { return append([]byte(s), 0) }

func fromArgs(args []any) ([]byte, error) {
	if len(args) == 1 {
		switch at := args[0].(type) {
		case string:
			return key(at), nil
		case position:
			return at, nil
		}
	}
	return nil, fmt.Errorf("want one string, got %v", args)
}

// newDB returns an empty database. It panics if the schema is invalid.
func newDB() *memdb.MemDB {
	db, err := memdb.NewMemDB(schema())
	if err != nil {
		panic("the schema of the state is invalid: " + err.Error())
	}
	return db
}

func schema() *memdb.DBSchema {
	s := &memdb.DBSchema{Tables: map[string]*memdb.TableSchema{}}
	add := func(name string, indexes ...*memdb.IndexSchema) {
		t := &memdb.TableSchema{Name: name, Indexes: map[string]*memdb.IndexSchema{}}
		for _, i := range indexes {
			t.Indexes[i.Name] = i
		}
		s.Tables[name] = t
	}
	id := func() *memdb.IndexSchema {
		return &memdb.IndexSchema{Name: byID, Unique: true, Indexer: one(func(o any) string { return o.(Record).GetId() })}
	}
	index := func(name string, unique bool, i memdb.Indexer) *memdb.IndexSchema {
		return &memdb.IndexSchema{Name: name, Unique: unique, AllowMissing: true, Indexer: i}
	}
	add(table(api.Kind_KIND_CLUSTER), id())
	add(table(api.Kind_KIND_NODE), id(),
		index(byName, false, always{func(o any) string { return o.(*api.Node).GetHostname() }}),
		index(byZone, false, many(func(o any) []string { return zonesOf(o.(*api.Node)) })),
		index(byKey, false, many(func(o any) []string { return nodeKeys(o.(*api.Node)) })),
		index(byTunnel, false, many(func(o any) []string { return tunnelKeys(o.(*api.Node).GetNetwork().GetKeys()) })),
		index(byManager, false, one(func(o any) string {
			if isManager(o.(*api.Node)) {
				return yes
			}
			return ""
		})))
	add(table(api.Kind_KIND_TOMBSTONE), id(),
		index(byKey, false, many(func(o any) []string { return hashStrings(o.(*api.Tombstone).GetKeyHashes()...) })))
	add(table(api.Kind_KIND_ZONE), id(),
		index(byName, true, one(func(o any) string { return o.(*api.Zone).GetName() })))
	add(table(api.Kind_KIND_TOKEN), id())
	add(table(api.Kind_KIND_SERVICE), id(),
		index(byName, true, one(func(o any) string { return o.(*api.Service).GetSpec().GetName() })),
		index(byLowerName, true, lowerName),
		index(byZone, false, one(func(o any) string { return o.(*api.Service).GetSpec().GetTask().GetZone() })),
		index(bySecret, false, many(func(o any) []string { return secretIDs(o.(*api.Service).GetSpec().GetTask()) })),
		index(byNetwork, false, many(func(o any) []string { return o.(*api.Service).GetSpec().GetTask().NetworkIDs() })),
		index(byPort, false, many(func(o any) []string { return portKeys(o.(*api.Service)) })),
		index(byBars, false, one(func(o any) string {
			if len(o.(*api.Service).GetSpec().GetPlacement().GetAntiAffinities()) > 0 {
				return yes
			}
			return ""
		})))
	add(table(api.Kind_KIND_TASK), id(),
		index(byNode, false, one(func(o any) string { return o.(*api.Task).GetNodeId() })),
		index(byService, false, one(func(o any) string { return slotKey(o.(*api.Task).GetServiceId(), o.(*api.Task).GetSlot()) })),
		index(byPresent, false, one(func(o any) string {
			if o.(*api.Task).Past() {
				return ""
			}
			return slotKey(o.(*api.Task).GetServiceId(), o.(*api.Task).GetSlot())
		})),
		index(bySecret, false, many(func(o any) []string { return secretIDs(o.(*api.Task).GetSpec()) })),
		index(byVolume, false, many(func(o any) []string { return volumeIDs(o.(*api.Task)) })))
	for _, kind := range []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG} {
		add(table(kind), id(),
			index(byName, true, one(func(o any) string { return o.(*api.Secret).GetName() })),
			index(byLowerName, true, lowerName),
			index(byZone, false, many(func(o any) []string { return o.(*api.Secret).GetZones() })))
		add(table(versionsOf(kind)), id(),
			index(bySecret, false, one(func(o any) string { return o.(*api.SecretVersion).GetSecretId() })))
	}
	add(table(api.Kind_KIND_EXPOSURE), id(),
		index(byNode, false, one(func(o any) string { return o.(*api.Exposure).GetNodeId() })),
		index(bySecret, false, one(func(o any) string { return o.(*api.Exposure).GetSecretId() })))
	add(table(api.Kind_KIND_NETWORK), id(),
		index(byName, true, one(func(o any) string { return o.(*api.Network).GetName() })),
		index(byLowerName, true, lowerName),
		index(byZone, false, many(func(o any) []string { return o.(*api.Network).GetZones() })))
	add(table(api.Kind_KIND_ADDRESS_BLOCK), id(),
		index(byNode, false, one(func(o any) string { return o.(*api.AddressBlock).GetNodeId() })),
		index(byNetwork, false, one(func(o any) string { return o.(*api.AddressBlock).GetNetworkId() })))
	add(table(api.Kind_KIND_VOLUME), id(),
		index(byName, false, one(func(o any) string { return o.(*api.Volume).GetName() })),
		index(byNode, false, one(func(o any) string { return o.(*api.Volume).GetNodeId() })))
	add(table(api.Kind_KIND_OPERATOR), id(),
		index(byName, true, one(func(o any) string { return o.(*api.Operator).GetName() })),
		index(byZone, false, many(func(o any) []string { return o.(*api.Operator).Zones() })),
		index(byKey, false, many(func(o any) []string { return operatorKeys(o.(*api.Operator)) })),
		index(bySubject, false, many(func(o any) []string { return o.(*api.Operator).GetSubjects() })))
	add(table(api.Kind_KIND_CHARTER_ITEM), id())
	add(requests,
		&memdb.IndexSchema{Name: byID, Unique: true, Indexer: one(func(o any) string { return o.(*api.StoredResult).GetRequestId() })},
		&memdb.IndexSchema{Name: bySeq, Unique: true, Indexer: one(func(o any) string { return seq(o.(*api.StoredResult).GetResult().GetIndex()) })})
	return s
}

// seq formats a raft index so that the strings sort in numeric order.
func seq(index uint64) string { return fmt.Sprintf("%016x", index) }

// nodeKeys returns the hashes of the node's current key, its next key and the key that it joined
// with.
func nodeKeys(n *api.Node) []string {
	return hashStrings(n.GetKeyHash(), n.GetNextKeyHash(), n.GetJoinKeyHash())
}

// hashStrings returns the distinct, non-empty hashes in hexadecimal.
func hashStrings(hashes ...[]byte) []string {
	var out []string
	seen := map[string]bool{"": true}
	for _, h := range hashes {
		if s := fmt.Sprintf("%x", h); !seen[s] {
			seen[s] = true
			out = append(out, s)
		}
	}
	return out
}

// tunnelKeys returns the hashes of the public keys in hexadecimal.
func tunnelKeys(keys []*api.TunnelKey) []string {
	var hashes [][]byte
	for _, k := range keys {
		h := sha256.Sum256(k.GetPublicKey())
		hashes = append(hashes, h[:])
	}
	return hashStrings(hashes...)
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
