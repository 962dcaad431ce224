package servicespec_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/servicespec"
	"warden/test/specgen"
)

// drawSpec returns a spec of any release.
func drawSpec(t *rapid.T) *api.ServiceSpec {
	return specgen.Spec(t, rapid.Uint32Range(0, warden.ApplyVersion).Draw(t, "version"))
}

func drawOptions(t *rapid.T) servicespec.Options {
	opt := servicespec.Options{Guarded: rapid.Bool().Draw(t, "guarded"), NamesMayBeIDs: rapid.Bool().Draw(t, "IDs")}
	if rapid.Bool().Draw(t, "registry") {
		opt.Images = registry{}
	}
	if rapid.Bool().Draw(t, "troubled node") {
		opt.Nodes = nodes{node("no tunnel", api.Availability_AVAILABILITY_ACTIVE)}
	}
	return opt
}

func complete(t *rapid.T, spec *api.ServiceSpec, opt servicespec.Options) (*api.ServiceSpec, []warden.Reason) {
	got, warnings, err := servicespec.Complete(t.Context(), spec, opt)
	if err != nil {
		t.Fatalf("Complete(%v) = %v", spec, err)
	}
	return got, warnings
}

// Complete leaves its arguments alone, and it is deterministic and idempotent, for new services and
// for updates. Package control tests that a manager stores the result unchanged.
func TestCompleteLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		opt := drawOptions(t)
		spec := drawSpec(t)
		if rapid.Bool().Draw(t, "is update") {
			opt.Current = drawSpec(t)
		}
		asked, current := api.Clone(spec), api.Clone(opt.Current)
		once, warnings := complete(t, spec, opt)
		if !proto.Equal(spec, asked) || !proto.Equal(opt.Current, current) {
			t.Fatalf("Complete(%v, %v) changed its arguments to %v, %v", asked, current, spec, opt.Current)
		}
		if again, more := complete(t, spec, opt); !proto.Equal(again, once) || !slices.Equal(more, warnings) {
			t.Fatalf("Complete(%v) = %v, %v, and then %v, %v", spec, once, warnings, again, more)
		}
		if twice, _ := complete(t, once, opt); !proto.Equal(twice, once) {
			t.Fatalf("Complete(%v) = %v, want no change", once, twice)
		}
	})
}

// An update with the request that created the service changes nothing, even after an upgrade of the
// cluster has brought new defaults. The same holds for an update with the stored spec.
func TestRepeatedRequestChangesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		opt := drawOptions(t)
		asked := drawSpec(t)
		if rapid.Bool().Draw(t, "created before the defaults") {
			opt.Current = asked
		}
		opt.Current, _ = complete(t, asked, opt)
		for _, spec := range []*api.ServiceSpec{asked, opt.Current} {
			got, _ := complete(t, spec, opt)
			if !proto.Equal(got, opt.Current) {
				t.Fatalf("Complete(%v) = %v, want the current spec %v", spec, got, opt.Current)
			}
		}
	})
}
