package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden/api"
)

// TestPartsAreComplete fails for a new field until someone has decided whether an audit record
// names its change. A record may do so only from the field's apply version on.
func TestPartsAreComplete(t *testing.T) {
	for _, c := range []struct {
		listed parts
		others string // fields that never change, follow a listed field, or are described elsewhere
	}{
		{clusterParts, "id meta leaf_ttl_changed_ns unlock_key_id keyset_generation dek_changed_ns"},
		{nodeParts, "id meta token_id join_key_hash leaf_not_before_ns leaf_not_after_ns leaf_role leaf_zone leaf_generation leaf_dek_generation"},
		{serviceParts, "task"},
		{taskParts, "container labels service_labels"},
		{containerParts, ""},
		{secretParts, "id meta name config"},
		{versionParts, "id meta secret_id version size_bytes config data"},
		{networkParts, "id meta name internal subnet attachable"},
		{volumeParts, "id meta name node_id"},
	} {
		fields := c.listed[0].ContainingMessage().Fields()
		for i := range fields.Len() {
			if f := fields.Get(i); slices.Contains(c.listed, f) == slices.Contains(strings.Fields(c.others), string(f.Name())) {
				t.Errorf("the field %s must be in exactly one of the two lists", f.FullName())
			}
		}
	}
}

// TestAuditWords holds the words that audit records share with the output of wardenctl. If that
// output needs other words, the records must keep these.
func TestAuditWords(t *testing.T) {
	var got strings.Builder
	for n := range int32(8) {
		fmt.Fprintln(&got, strings.Join([]string{api.Role(n).Word(), api.Availability(n).Word(), api.UpdateState(n).Word(),
			api.PlacementStrategy(n).Word(), api.Confinement(n).Word(), api.Protocol(n).Word()}, ","))
	}
	for _, kind := range kinds {
		fmt.Fprint(&got, Noun(kind), ",")
	}
	const want = `unspecified,unspecified,unspecified,,strict,
worker,active,updating,spread,strict,tcp
manager,pause,paused,binpack,ordinary,udp
unspecified,drain,completed,random,3,
unspecified,unspecified,rollback_started,,4,
unspecified,unspecified,rollback_paused,,5,
unspecified,unspecified,rollback_completed,,6,
unspecified,unspecified,unspecified,,7,
cluster,node,tombstone,zone,token,service,task,secret,secret version,exposure,network,address block,config,config version,volume,operator,`
	if got.String() != want {
		t.Errorf("the words are\n%s\nwant\n%s", &got, want)
	}
}
