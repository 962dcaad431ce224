package storetest

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/store"
)

// CheckQuotaUse checks that the use which the state has kept is the use that a replica derives from
// the state's snapshot.
func CheckQuotaUse(t interface {
	Fatalf(format string, args ...any)
}, v *store.View) {
	var snapshot bytes.Buffer
	if err := v.Write(&snapshot); err != nil {
		t.Fatalf("writing the snapshot: %v", err)
	}
	loaded, err := store.ReadState(&snapshot)
	if err != nil {
		t.Fatalf("reading the snapshot: %v", err)
	}
	for _, z := range append(v.Zones(), nil) {
		kept, derived := v.Quotas(z.GetName()), loaded.View().Quotas(z.GetName())
		if !slices.EqualFunc(kept, derived, func(a, b *api.QuotaUse) bool { return proto.Equal(a, b) && a.Used >= 0 }) {
			t.Fatalf("the state has counted %v, and its snapshot gives %v", kept, derived)
		}
	}
}
