// Package reads handles List, Browse and Events, which return records of every kind. It removes
// keys and secret values from each record first.
package reads

import (
	"context"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/networks"
	"warden/control/internal/nodes"
	"warden/control/internal/secrets"
	"warden/policy"
	"warden/store"
)

// List returns redacted records of one kind. Some kinds have special references:
//   - A secret version is referenced by its secret.
//   - A config version is NAME[@VERSION], by default the current one. Its value is included
//     unless the request declines it.
//   - An exposure is referenced by its node, or by the full ID of a removed node.
//   - An address block is referenced by the ID of the node or network that owns it.
//   - A volume is NODE/NAME, or NAME for the volumes of that name on all nodes.
func List(ctx context.Context, s *core.Call, r *api.ListRequest) (*api.ListReply, error) {
	v := s.Seen()
	if !r.Local {
		var err error
		if v, err = s.Fresh(ctx); err != nil {
			return nil, err
		}
	}
	if r.States && r.Kind == api.Kind_KIND_NODE && len(r.References) <= lookup.ReferencesMax {
		return &api.ListReply{Index: v.Index(), Nodes: visibleStates(v, s.Cluster.NodeStates(r.References))}, nil
	}
	objects, err := find(v, r.Kind, r.References)
	if err != nil {
		return nil, err
	}
	withData := r.Kind == api.Kind_KIND_CONFIG_VERSION && len(r.References) > 0 && !r.NoData
	if withData {
		if err := beforeConfigData(ctx, s, v, objects); err != nil {
			return nil, err
		}
	}
	reply := &api.ListReply{Index: v.Index()}
	var ids []string
	for _, o := range objects {
		// A full list omits the previous spec, which would double the size.
		if sv := o.GetService(); sv.GetPrevious() != nil && len(r.References) == 0 {
			sv = api.Shallow(sv)
			sv.Previous = nil
			o = store.Wrap(sv)
		}
		// A full list omits the values, which together might not fit into the reply.
		if cv := o.GetConfigVersion(); cv != nil && !withData {
			cv = api.Shallow(cv)
			cv.Data = nil
			o = store.Wrap(cv)
		}
		// A full list also omits the entries of egress lists, which might not fit.
		if z := o.GetZone(); len(z.GetTaskPolicy().GetEgressAllowed()) > 0 && len(r.References) == 0 {
			z = api.Shallow(z)
			z.TaskPolicy = api.Shallow(z.TaskPolicy)
			z.TaskPolicy.EgressAllowed = nil
			o = store.Wrap(z)
		}
		reply.Objects = append(reply.Objects, lookup.Redact(v.Shown(o)))
		if n := o.GetNode(); n != nil {
			ids = append(ids, n.Id)
		}
	}
	switch r.Kind {
	case api.Kind_KIND_NODE:
		if reply.Nodes = s.Cluster.NodeStates(ids); len(r.References) > 0 {
			nodes.AddKeptSecrets(v, reply.Nodes)
		}
	case api.Kind_KIND_SECRET:
		if reply.Uses = secrets.SecretUses(v, unwrap(objects, (*api.Object).GetSecret)); len(r.References) > 0 {
			nodes.AddDownNodes(s, v, reply.Uses)
		}
	case api.Kind_KIND_CONFIG:
		reply.Uses = secrets.SecretUses(v, unwrap(objects, (*api.Object).GetConfig))
	case api.Kind_KIND_ZONE:
		for _, o := range objects {
			reply.Quotas = append(reply.Quotas, v.Quotas(o.GetZone().GetName())...)
		}
		if len(r.References) == 0 { // The secrets and configs without zones use only stored bytes.
			reply.Quotas = append(reply.Quotas, slices.DeleteFunc(v.Quotas(""), func(u *api.QuotaUse) bool { return u.Used == 0 })...)
		}
	case api.Kind_KIND_NETWORK:
		reply.Networks = networks.NetworkUses(v, unwrap(objects, (*api.Object).GetNetwork))
	}
	if n := proto.Size(reply); n > warden.MessageMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "listing", "the answer has %d bytes; the limit is %d", n, warden.MessageMax),
			"name the objects that you want to see")
	}
	return reply, nil
}

func unwrap[R any](objects []*api.Object, get func(*api.Object) R) (records []R) {
	for _, o := range objects {
		records = append(records, get(o))
	}
	return records
}

// visibleStates empties the states of the nodes that the view hides, so that they look like the
// state of an ID that no node has. Of a hidden manager it keeps what Status counts.
func visibleStates(v *store.View, states []*api.NodeState) []*api.NodeState {
	for i, st := range states {
		if v.SeesAllZones() || v.Node(st.NodeId) != nil {
			continue
		}
		states[i] = &api.NodeState{NodeId: st.NodeId}
		if v.Whole().Node(st.NodeId).EffectiveRole() == api.Role_ROLE_MANAGER {
			states[i].Leader, states[i].Reachable = st.Leader, st.Reachable
		}
	}
	return states
}

// beforeConfigData refuses a caller who may not read the data of the config versions, and otherwise
// records the read.
func beforeConfigData(ctx context.Context, s *core.Call, v *store.View, versions []*api.Object) error {
	var read []*api.AuditObject
	for _, o := range versions {
		version := o.GetConfigVersion()
		config := v.Config(version.GetSecretId())
		read = append(read, &api.AuditObject{Kind: api.Kind_KIND_CONFIG, Id: config.Id, Name: config.Name, Zones: config.Zones,
			Fields: []*api.AuditField{{Name: "secret_version", Values: []string{strconv.FormatUint(version.GetVersion(), 10)}}}})
		if slices.ContainsFunc(config.Zones, func(zone string) bool { return s.Holds(policy.Read, zone) }) {
			continue
		}
		zone := "" // A config without zones needs the right in the whole cluster.
		if i := slices.IndexFunc(config.Zones, func(zone string) bool { return v.Zone(zone) != nil }); i >= 0 {
			zone = config.Zones[i]
		}
		if err := s.Require(policy.Read, zone); err != nil {
			op := "reading config " + config.Name
			if zone == "" {
				op += ", which names no zone"
			}
			return warden.Wrap(op, err)
		}
	}
	return s.NoteRead(ctx, "read config", read...)
}

// find returns the records that the references name. Without references, it returns all records.
func find(v *store.View, kind api.Kind, references []string) ([]*api.Object, error) {
	if len(references) > lookup.ReferencesMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "listing", "%d references; the limit is %d", len(references), lookup.ReferencesMax)
	}
	if len(references) == 0 {
		return every(v, kind)
	}
	var out []*api.Object
	for _, ref := range references {
		switch kind {
		case api.Kind_KIND_SECRET_VERSION:
			id, err := v.Resolve(api.Kind_KIND_SECRET, ref)
			if err != nil {
				return nil, err
			}
			out = append(out, lookup.Wrap(v.SecretVersions(id))...)
		case api.Kind_KIND_CONFIG_VERSION:
			name, n, err := secrets.CutVersion("looking up the config", ref)
			if err != nil {
				return nil, err
			}
			cv, err := secrets.FindVersion(v, "looking up the config", api.Kind_KIND_CONFIG, name, n)
			if err != nil {
				return nil, err
			}
			out = append(out, store.Wrap(cv))
		case api.Kind_KIND_EXPOSURE:
			id := ref
			if v.Tombstone(ref) == nil {
				var err error
				if id, err = v.Resolve(api.Kind_KIND_NODE, ref); err != nil {
					return nil, err
				}
			}
			out = append(out, lookup.Wrap(v.ExposuresByNode(id))...)
		case api.Kind_KIND_VOLUME:
			volumes, err := lookup.VolumesOf(v, ref, "")
			if err != nil {
				return nil, err
			}
			out = append(out, lookup.Wrap(volumes)...)
		case api.Kind_KIND_CHARTER_ITEM: // A spec has values that a viewer may not see.
			return nil, warden.Errorf(warden.CodeInvalid, "listing", "only ReadCharter returns the items of a charter")
		case api.Kind_KIND_ADDRESS_BLOCK:
			out = append(out, lookup.Wrap(append(v.BlocksByNode(ref), v.BlocksByNetwork(ref)...))...)
		default:
			id, err := v.Resolve(kind, ref)
			if err != nil {
				return nil, err
			}
			out = append(out, v.Object(kind, id))
		}
	}
	return out, nil
}

func every(v *store.View, kind api.Kind) ([]*api.Object, error) {
	switch kind {
	case api.Kind_KIND_CLUSTER:
		if v.Cluster() == nil { // this replica has not received the state yet
			return nil, nil
		}
		return lookup.Wrap([]*api.Cluster{v.Cluster()}), nil
	case api.Kind_KIND_NODE:
		return lookup.Wrap(v.Nodes()), nil
	case api.Kind_KIND_TOMBSTONE:
		return lookup.Wrap(v.Tombstones()), nil
	case api.Kind_KIND_ZONE:
		return lookup.Wrap(v.Zones()), nil
	case api.Kind_KIND_TOKEN:
		return lookup.Wrap(v.Tokens()), nil
	case api.Kind_KIND_SERVICE:
		return lookup.Wrap(v.Services()), nil
	case api.Kind_KIND_TASK:
		return lookup.Wrap(v.Tasks()), nil
	case api.Kind_KIND_SECRET:
		return lookup.Wrap(v.Secrets()), nil
	case api.Kind_KIND_SECRET_VERSION:
		return versionsOf(v, v.Secrets()), nil
	case api.Kind_KIND_CONFIG:
		return lookup.Wrap(v.Configs()), nil
	case api.Kind_KIND_CONFIG_VERSION:
		return versionsOf(v, v.Configs()), nil
	case api.Kind_KIND_EXPOSURE:
		return lookup.Wrap(v.Exposures()), nil
	case api.Kind_KIND_NETWORK:
		return lookup.Wrap(v.Networks()), nil
	case api.Kind_KIND_ADDRESS_BLOCK:
		return lookup.Wrap(v.AddressBlocks()), nil
	case api.Kind_KIND_VOLUME:
		return lookup.Wrap(v.Volumes()), nil
	case api.Kind_KIND_OPERATOR:
		return lookup.Wrap(v.Operators()), nil
	}
	return nil, warden.Errorf(warden.CodeInvalid, "listing", "unknown kind %d", kind)
}

func versionsOf(v *store.View, files []*api.Secret) (out []*api.Object) {
	for _, f := range files {
		out = append(out, lookup.Wrap(v.SecretVersions(f.Id))...)
	}
	return out
}
