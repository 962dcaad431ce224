// Package lookup finds the records that a request names, and checks the names and labels of new
// records. Its functions are pure, and see only the view that they are given.
package lookup

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/secrets"
	"warden/store"
)

// NameOf returns the name of a zone, service, secret, config, network or operator.
func NameOf(o *api.Object) string {
	return cmp.Or(o.GetZone().GetName(), o.GetService().GetSpec().GetName(), o.GetSecret().GetName(),
		o.GetConfig().GetName(), o.GetNetwork().GetName(), o.GetOperator().GetName())
}

// Wrap returns the records as objects.
func Wrap[R store.Record](records []R) []*api.Object {
	out := make([]*api.Object, len(records))
	for i, r := range records {
		out[i] = store.Wrap(r)
	}
	return out
}

// Redact returns the record without anything secret. A record that has nothing secret comes back as
// it is.
func Redact(o *api.Object) *api.Object {
	switch o.GetOf().(type) {
	case *api.Object_Cluster:
		o = proto.Clone(o).(*api.Object)
		c := o.GetCluster()
		c.Keyset, c.SealedRootKey, c.SealedIssuingKey, c.SealedNextKey, c.SealedRootKms, c.SealedAuditKey = nil, nil, nil, nil, nil, nil
		c.SealedApiCaKey = nil
		if w := c.WorkloadCa; w != nil {
			w.SealedKey, w.SealedNextKey, w.SealedTokenKey, w.SealedNextTokenKey = nil, nil, nil, nil
		}
		if r := c.CompanyCa.GetRequest(); r != nil {
			r.SealedKey = nil
		}
		for _, issuer := range c.CompanyCa.GetIssuers() {
			issuer.SealedKey = nil
		}
	case *api.Object_Token:
		o = proto.Clone(o).(*api.Object)
		o.GetToken().Key = nil
	case *api.Object_Exposure:
		o = store.Wrap(RedactExposure(o.GetExposure()))
	case *api.Object_SecretVersion:
		sv := o.GetSecretVersion()
		o = store.Wrap(&api.SecretVersion{
			Id: sv.Id, Meta: sv.Meta, SecretId: sv.SecretId, Version: sv.Version, SizeBytes: sv.SizeBytes, KeysetGeneration: sv.KeysetGeneration,
			NotAfterNs: sv.NotAfterNs,
		})
	}
	return o
}

// RedactExposure returns the exposure without its fingerprint.
func RedactExposure(e *api.Exposure) *api.Exposure {
	if e.GetFingerprint() != nil {
		e = api.Shallow(e)
		e.Fingerprint = nil
	}
	return e
}

// DescribeStored returns the kind, the ID, the name and the zones of a stored object.
func DescribeStored(stored *api.Object) *api.AuditObject {
	kind, record := store.Unwrap(stored)
	o := &api.AuditObject{Kind: kind, Id: record.GetId(), Name: cmp.Or(NameOf(stored), stored.GetNode().GetHostname(),
		stored.GetTombstone().GetHostname(), stored.GetTask().GetServiceName(), stored.GetVolume().GetName())}
	switch r := record.(type) {
	case *api.Service:
		o.Zones = []string{r.GetSpec().GetTask().GetZone()}
	case *api.Task:
		o.Zones = []string{r.GetSpec().GetZone()}
	case *api.Zone:
		o.Zones = []string{r.GetName()}
	case interface{ GetZones() []string }:
		o.Zones = r.GetZones()
	case interface{ GetZone() string }:
		if r.GetZone() != "" {
			o.Zones = []string{r.GetZone()}
		}
	}
	return o
}

// NounOf returns "secret" or "config".
func NounOf(s *api.Secret) string {
	kind, _ := store.Unwrap(store.Wrap(s))
	return store.Noun(kind)
}

// StoredValue returns a copy of what was stored as a version of a secret or config.
func StoredValue(v *store.View, version *api.SecretVersion) (stored []byte, err error) {
	if version.Config {
		return bytes.Clone(version.Data), nil
	}
	cluster := v.Cluster()
	ks, err := secrets.ParseKeyset(cluster.Keyset)
	if err != nil {
		return nil, err
	}
	value, err := secrets.OpenVersion(ks, cluster.Id, version.SecretId, version.Version, version.Ciphertext, version.WrappedKey)
	if err != nil {
		return nil, err
	}
	defer value.Wipe()
	err = value.Use(func(b []byte) error {
		stored = bytes.Clone(b)
		return nil
	})
	return stored, err
}

// NodeOf returns the node that ref names.
func NodeOf(v *store.View, ref string) (*api.Node, error) {
	id, err := v.Resolve(api.Kind_KIND_NODE, ref)
	return v.Node(id), err
}

// VolumesOf returns the volumes named ref, sorted by host name. If nodeRef is set or ref
// has the form NODE/NAME, it returns only that node's volume.
func VolumesOf(v *store.View, ref, nodeRef string) ([]*api.Volume, error) {
	const op = "looking up the volume"
	if at, name, both := strings.Cut(ref, "/"); both && nodeRef == "" {
		ref, nodeRef = name, at
	}
	found, where := v.VolumesByName(ref), ""
	if nodeRef != "" {
		node, err := NodeOf(v, nodeRef)
		if err != nil {
			return nil, warden.Wrap(op, err)
		}
		found = slices.DeleteFunc(found, func(o *api.Volume) bool { return o.NodeId != node.Id })
		where = " on node " + node.Hostname
	}
	if len(found) == 0 {
		return nil, warden.Errorf(warden.CodeNotFound, op, "there is no volume %q%s", warden.Clip(ref), where)
	}
	slices.SortFunc(found, func(a, b *api.Volume) int {
		return cmp.Compare(v.Node(a.NodeId).GetHostname(), v.Node(b.NodeId).GetHostname())
	})
	return found, nil
}
