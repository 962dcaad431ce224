package backup

import (
	"crypto/sha256"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store"
)

// markedKinds lists the kinds of records that markOf reads.
var markedKinds = []api.Kind{api.Kind_KIND_CLUSTER, api.Kind_KIND_TOMBSTONE, api.Kind_KIND_OPERATOR, api.Kind_KIND_ZONE}

// markOf returns a checksum of the things whose change makes an older backup restore badly: the
// CAs, the removed and the compromised nodes, the operators with their grants and bindings, the
// issuers of ID tokens, the settings of zones, the default quotas, the backup keys, and the number
// of recoveries. A file's name has the mark, so a manager also notices what changed while it was
// down.
func markOf(v *store.View) string {
	c, sum := v.Cluster(), sha256.New()
	fmt.Fprintln(sum, c.RootCert, c.IssuingCert, c.GetRootRotation().UnderWay(), c.AuditEpoch, c.BackupKeyIDs(), len(v.Tombstones()))
	writeSettings(sum, c.Id, &api.Cluster{OidcIssuers: c.OidcIssuers, DefaultQuotas: c.DefaultQuotas})
	for _, issuer := range c.CompanyCa.GetIssuers() {
		fmt.Fprintln(sum, issuer.Serial, issuer.NotAfterNs, issuer.Active())
	}
	for _, t := range v.Tombstones() {
		if t.Compromised {
			fmt.Fprintln(sum, t.Id)
		}
	}
	for _, o := range v.Operators() {
		fmt.Fprintln(sum, o.Id, o.OidcBindings)
		for _, g := range o.Grants {
			fmt.Fprintln(sum, g.Text())
		}
	}
	for _, z := range v.Zones() {
		writeSettings(sum, z.Id, settingsOf(z))
	}
	return fmt.Sprintf("%.4x", sum.Sum(nil))
}

// settingsOf returns the settings of a zone. It clears the other fields, so that a field that is
// added to api.Zone counts as a setting. A charter grows with each deploy and `zone push` brings it
// back, so the result only says whether the zone is guarded.
func settingsOf(z *api.Zone) *api.Zone {
	settings := api.Shallow(z)
	settings.Id, settings.Meta, settings.Name = "", nil, ""
	if z.Guard != nil {
		settings.Guard = &api.ZoneGuard{}
	}
	return settings
}

// writeSettings writes the settings of an object, unless it has none. Another build may encode them
// differently, which costs one more backup.
func writeSettings(w io.Writer, id string, settings proto.Message) {
	// The store has encoded these fields before, so Marshal cannot fail.
	if b, _ := (proto.MarshalOptions{Deterministic: true}).Marshal(settings); len(b) > 0 {
		fmt.Fprintf(w, "%s %x\n", id, b)
	}
}
