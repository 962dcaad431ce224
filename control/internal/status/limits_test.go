package status

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func viewWith(t *testing.T, records ...store.Record) *store.View {
	var objects []*api.Object
	for _, r := range records {
		objects = append(objects, store.Wrap(r))
	}
	return storetest.New(t, objects...).View()
}

func TestStatusWarnsBeforeALimit(t *testing.T) {
	for _, short := range []int{1, 0} {
		c := storetest.Cluster(warden.NewID())
		c.DistrustedIssuers = make([]byte, 32*(691-short))
		records := []store.Record{c}
		for i := range 230 - short {
			records = append(records, storetest.Zone(fmt.Sprint("z", i)))
		}
		notes := strings.Join(nearLimits(viewWith(t, records...), time.Now()).Lines(), "\n")
		for _, text := range []string{"zones, and the limit is 256", "distrusted issuing CAs, and the limit is 768"} {
			if strings.Contains(notes, text) != (short == 0) {
				t.Errorf("nearLimits(%d short of nine tenths) = %q, want %q only at nine tenths", short, notes, text)
			}
		}
	}
}

func TestStatusWarnsBeforeAChainIsFull(t *testing.T) {
	zone := storetest.Zone("vault")
	zone.Guard = &api.ZoneGuard{Length: 2}
	entry := func(n uint64) store.Record {
		return &api.CharterItem{Id: store.CharterEntryID("vault", n), Zone: "vault", Data: make([]byte, 1000)}
	}
	v := viewWith(t, storetest.Cluster(warden.NewID()), zone, entry(1), entry(2))
	if roomy, full := longChains(v, 2500), longChains(v, 2100); len(roomy) != 0 || len(full) != 1 {
		t.Errorf("longChains(2,000 bytes) = %q with a limit of 2,500 and %q with 2,100, want a note only with 2,100", roomy, full)
	}
}
