package compose

import (
	"cmp"
	"math"
	"slices"

	"warden/api"
	"warden/taskspec"
)

// IdentityField is the field of a Service's Origin that stands for the keys of its identity.
// Docker's spec has no such field.
const IdentityField = "Identity"

func identityFilesShape() *shape {
	id := between(0, math.MaxInt32).merged(mergeAlways)
	return object(keys{"uid": id, "gid": id, "mode": plain(modeForm), "signal": aText.merged(mergeAlways)})
}

// identity reads the keys identity, identity_files, identity_dns and identity_audiences of a
// service's x-warden. Any of the last three keys gives the service an identity, unless that key is
// empty. "identity: false" overrules these keys, so that a later file can take the identity away
// with one key. The managers check the values.
func (b *builder) identity(x *node) {
	on, files, dns := x.get("identity"), x.get("identity_files"), x.get("identity_dns")
	audiences := x.get("identity_audiences")
	if cmp.Or(on, files, dns, audiences) == nil {
		return
	}
	if on != nil && !on.bool() {
		b.extend(func(spec *api.ServiceSpec) { spec.Task.Identity = nil })
		return
	}
	b.from(IdentityField, x)
	asks := on != nil || !files.empty() || !dns.empty() || !audiences.empty()
	number := func(n *node) uint32 { return uint32(n.int()) }
	settings := &api.TaskIdentity{Uid: optional(files.get("uid"), number), Gid: optional(files.get("gid"), number),
		Mode: number(files.get("mode")), Signal: taskspec.SignalName(files.get("signal").str())}
	names := taskspec.ChangeDNSNames(nil, nil, dns.strings())
	b.extend(func(spec *api.ServiceSpec) {
		had := spec.Task.Identity
		if had == nil && !asks {
			return
		}
		id := had
		if had == nil || files != nil {
			id = api.Clone(settings)
			id.DnsNames, id.Audiences = had.GetDnsNames(), had.GetAudiences()
		}
		if dns != nil {
			id.DnsNames = slices.Clone(names)
		}
		if audiences != nil {
			id.Audiences = taskspec.ChangeAudiences(nil, nil, audiences.strings())
		}
		spec.Task.Identity = id
	})
}
