package state

import (
	"fmt"
	"strings"
	"testing"

	"warden/api"
)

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
cluster,node,tombstone,zone,token,service,task,secret,secret version,exposure,network,address block,config,config version,volume,operator,charter item,`
	if got.String() != want {
		t.Errorf("the words are\n%s\nwant\n%s", &got, want)
	}
}
