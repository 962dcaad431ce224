package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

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
		notes := strings.Join(nearLimits(viewWith(t, records...), time.Now()), "\n")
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

// If each deploy gives its secrets new names, a node's exposures pile up. The reply to the node's
// removal must still be small enough to send.
func TestExposuresOfRemovedSecretsFit(t *testing.T) {
	db := storetest.Secret("db")
	all := []*api.Exposure{{Id: "db", SecretId: db.Id, SecretName: "db", Version: 1}}
	for i := range 5 * warden.SecretsMax {
		id := fmt.Sprintf("%025d", i)
		all = append(all, &api.Exposure{Id: id, SecretId: id, SecretName: id + id, Version: 1, FirstNs: 1 << 60, LastNs: 1<<60 + int64(i)})
	}
	reply := &api.RemoveNodeReply{}
	listExposures(reply, viewWith(t, storetest.Cluster(warden.NewID()), db), all)
	got := reply.Exposures
	if len(got) != warden.SecretsMax+1 || got[len(got)-1].SecretName != "db" || got[len(got)-2].SecretId != all[len(all)-1].SecretId {
		t.Errorf("listExposures lists %d exposures, want db and the %d newest others", len(got), warden.SecretsMax)
	}
	if size := proto.Size(reply); size > exposuresBytesMax || len(reply.Todo) != 1 {
		t.Errorf("the reply has %d bytes and says %q, want it to fit and to name the rest", size, reply.Todo)
	}
}
