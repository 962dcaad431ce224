package lookup

import (
	"fmt"
	"slices"
	"testing"

	"warden/api"
)

// Each reference costs a lookup, so the number of references is limited. A repeated reference must
// count only once against that limit.
func TestARepeatedReferenceCountsOnce(t *testing.T) {
	request := &api.ListRequest{Kind: api.Kind_KIND_SECRET, References: append(slices.Repeat([]string{"own"}, 2*ReferencesMax), "hidden")}
	want := []Reference{{request.Kind, "own"}, {request.Kind, "hidden"}}
	if got := ReferencesOf(request.Kind, request); !slices.Equal(got, want) {
		t.Errorf("ReferencesOf(one name many times, and another) has %d references, want %v", len(got), want)
	}
	for i := range request.References {
		request.References[i] = fmt.Sprint("name", i)
	}
	if got := ReferencesOf(request.Kind, request); len(got) != 2*ReferencesMax {
		t.Errorf("ReferencesOf(%d names) has %d references, want %d", len(request.References), len(got), 2*ReferencesMax)
	}
}
