package nodes

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// If the exposures of a removed node do not fit into the reply, the reply keeps the newest version
// of each secret.
func TestFitting(t *testing.T) {
	var all []*api.Exposure
	for s := range warden.SecretsMax {
		id := fmt.Sprintf("%025d", s)
		for version := range uint64(3) {
			all = append(all, &api.Exposure{Id: strings.Repeat("i", 60), NodeId: id, SecretId: id,
				SecretName: strings.Repeat("n", 63), Version: 98 + version, FirstNs: 1 << 60, LastNs: 1 << 60, FirstTaskId: id})
		}
	}
	if kept, left := fitting(all[:300], exposuresBytesMax); len(kept) != 300 || left != 0 {
		t.Errorf("fitting(300 exposures) = %d, %d, want all", len(kept), left)
	}
	kept, left := fitting(all, exposuresBytesMax)
	reply := &api.RemoveNodeReply{Exposures: kept, OlderExposures: left}
	if len(kept) != warden.SecretsMax || left != 2*warden.SecretsMax || kept[7].Version != 100 || proto.Size(reply) > exposuresBytesMax {
		t.Errorf("fitting(%d exposures) = %d in %d bytes, %d left out, want the newest of each secret",
			len(all), len(kept), proto.Size(reply), left)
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
	listExposures(reply, storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(db)).View(), all)
	got := reply.Exposures
	if len(got) != warden.SecretsMax+1 || got[len(got)-1].SecretName != "db" || got[len(got)-2].SecretId != all[len(all)-1].SecretId {
		t.Errorf("listExposures lists %d exposures, want db and the %d newest others", len(got), warden.SecretsMax)
	}
	if size := proto.Size(reply); size > exposuresBytesMax || len(reply.Todo) != 1 {
		t.Errorf("the reply has %d bytes and says %q, want it to fit and to name the rest", size, reply.Todo)
	}
}

func TestExposuresAreInOrder(t *testing.T) {
	kept, _ := fitting([]*api.Exposure{
		{Id: "a", SecretName: "web", Version: 1}, {Id: "b", SecretName: "db", Version: 10}, {Id: "c", SecretName: "db", Version: 9},
	}, exposuresBytesMax)
	if got := kept[0].Id + kept[1].Id + kept[2].Id; got != "cba" {
		t.Errorf("fitting() = %v, want the order of names, and then of versions", kept)
	}
}
