package fuzz_test

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store"
)

// records returns all of the state. A record that did not change is the same pointer in a later
// view.
func records(v *store.View) map[store.Key]store.Record {
	out := map[store.Key]store.Record{}
	if c := v.Cluster(); c != nil {
		out[store.Key{Kind: api.Kind_KIND_CLUSTER, ID: c.Id}] = c
	}
	gather(out, api.Kind_KIND_NODE, v.Nodes())
	gather(out, api.Kind_KIND_TOMBSTONE, v.Tombstones())
	gather(out, api.Kind_KIND_ZONE, v.Zones())
	gather(out, api.Kind_KIND_TOKEN, v.Tokens())
	gather(out, api.Kind_KIND_SERVICE, v.Services())
	gather(out, api.Kind_KIND_TASK, v.Tasks())
	gather(out, api.Kind_KIND_SECRET, v.Secrets())
	gather(out, api.Kind_KIND_EXPOSURE, v.Exposures())
	gather(out, api.Kind_KIND_NETWORK, v.Networks())
	gather(out, api.Kind_KIND_ADDRESS_BLOCK, v.AddressBlocks())
	gather(out, api.Kind_KIND_VOLUME, v.Volumes())
	gather(out, api.Kind_KIND_OPERATOR, v.Operators())
	for _, s := range v.Secrets() {
		gather(out, api.Kind_KIND_SECRET_VERSION, v.SecretVersions(s.Id))
	}
	return out
}

func gather[R store.Record](into map[store.Key]store.Record, kind api.Kind, list []R) {
	for _, r := range list {
		into[store.Key{Kind: kind, ID: r.GetId()}] = r
	}
}

// diff returns the keys of what is not the same before and after, but for where a block's next
// address is looked for: nobody is told of that.
func diff(before, after map[store.Key]store.Record) map[store.Key]bool {
	out := map[store.Key]bool{}
	for k, r := range before {
		if after[k] != r && !onlyNext(r, after[k]) {
			out[k] = true
		}
	}
	for k := range after {
		if before[k] == nil {
			out[k] = true
		}
	}
	return out
}

func onlyNext(from, to store.Record) bool {
	was, ok := from.(*api.AddressBlock)
	is, also := to.(*api.AddressBlock)
	if !ok || !also {
		return false
	}
	was = api.Clone(was)
	was.Next = is.Next
	return proto.Equal(was, is)
}

// noted reports whether only the progress of an update or the state of a theft has changed in the
// record. Such a change keeps the record's version.
func noted(from, to store.Record) bool {
	was := proto.Clone(from)
	switch was := was.(type) {
	case *api.Service:
		is := to.(*api.Service)
		was.UpdateStatus, was.Previous = is.UpdateStatus, is.Previous
	case *api.Exposure:
		is := to.(*api.Exposure)
		was.Theft, was.Fingerprint = is.Theft, is.Fingerprint
	case *api.Tombstone:
		was.Theft = to.(*api.Tombstone).Theft
	default:
		return false
	}
	return proto.Equal(was, to)
}

// mayEnter reports whether the secret's zones have this one.
func mayEnter(s *api.Secret, zone string) bool {
	return s != nil && (len(s.Zones) == 0 || slices.Contains(s.Zones, zone))
}

// tape is the fuzzer's input, read as choices. Beyond its end every choice is the first.
type tape struct{ b []byte }

// pick returns a number below n, which is at most 256.
func (p *tape) pick(n int) int {
	if len(p.b) == 0 {
		return 0
	}
	c := int(p.b[0]) % n
	p.b = p.b[1:]
	return c
}

// bytes returns the next n bytes, or what is left.
func (p *tape) bytes(n int) []byte {
	n = min(n, len(p.b))
	out := p.b[:n]
	p.b = p.b[n:]
	return out
}

func (p *tape) done() bool { return len(p.b) == 0 }
