package admission_test

import (
	"log/slog"
	"strings"
	"testing"

	"warden"
	"warden/admission"
	"warden/api"
	"warden/join"
	"warden/store"
	"warden/store/storetest"
)

func TestTheHintForAUsedUpTokenNamesItsZone(t *testing.T) {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Zone, token.Uses, token.UsesMax = "prod", 1, 1
	s := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(token))
	r := admission.New(admission.Config{Store: s, Logger: slog.New(slog.DiscardHandler)})
	_, err := r.Admit(t.Context(), join.Admission{TokenID: token.Id})
	if hint := warden.HintOf(err); !strings.Contains(hint, "join-token --zone prod worker") {
		t.Errorf("Admit() = %v with the hint %q, want a command for zone prod", err, hint)
	}
}
