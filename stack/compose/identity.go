package compose

import (
	"cmp"
	"math"
	"slices"

	"warden/api"
	"warden/internal/clients/specrule"
	"warden/taskspec"
)

// IdentityField is the field of a Service's Origin that stands for the keys of its identity.
// Docker's spec has no such field.
const IdentityField = "Identity"

func identityFilesShape() *shape {
	id := between(0, math.MaxInt32).merged(mergeAlways)
	way := aText.merged(mergeAlways)
	return object(keys{"uid": id, "gid": id, "mode": plain(modeForm), "signal": way, "on_change": way}).merged(mergeIdentityFiles)
}

// mergeIdentityFiles lets the signal or on_change of a later file replace both keys.
func mergeIdentityFiles(l *loader, s *shape, base, over *node) *node {
	merged := l.mergeKeys(s, base, over)
	switch signal, onChange := over.get("signal"), over.get("on_change"); {
	case signal.str() != "" && onChange == nil:
		delete(merged.keys, "on_change")
	case onChange.str() != "" && onChange.str() != "signal" && signal == nil:
		delete(merged.keys, "signal")
	}
	return merged
}

// identityOnChange reads on_change into id. id.Signal already has the value of the key signal. As
// for a secret, "on_change: signal" may stand beside that key.
func (b *builder) identityOnChange(id *api.TaskIdentity, n *node) {
	switch {
	case n.str() == "", n.str() == "signal" && id.Signal != "":
	case id.Signal != "":
		b.fail(n, "contradicts the key signal", "remove one of them")
	default:
		if err := specrule.SetIdentityOnChange(id, n.text); err != nil {
			b.fail(n, err.Error(), "write signal:HUP, command, restart or self")
		}
	}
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
	b.identityOnChange(settings, files.get("on_change"))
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
