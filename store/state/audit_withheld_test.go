package state_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A key that someone pastes into a name stays in the state, where a removal ends it. The audit log
// would keep it for the whole retention. Older apply versions must write what they always wrote.
func TestAPastedKeyStaysOutOfTheRecords(t *testing.T) {
	for _, version := range []uint32{warden.WithholdVersion - 1, warden.WithholdVersion} {
		w := newWorldOf(t, version)
		s := storetest.Service("swmkey-1-sesame", warden.DefaultZone)
		s.Spec.Task.Env = []string{"WDNSHR-1-a-sesame=1"}
		cmd := storetest.Command(store.Put(s, 0), note(&api.AuditNote{Action: "exec", Objects: []*api.AuditObject{{Name: "AGE-SECRET-KEY-1sesame"}}}))
		cmd.RequestId = "WDNTKN-1-sesame"
		if r := w.command(cmd); r.Code != "" {
			t.Fatal(r.Text)
		}
		lines := bytes.Join(w.s.Audited(), nil)
		if bytes.Contains(lines, []byte("sesame")) != (version < warden.WithholdVersion) {
			t.Errorf("apply version %d records %s", version, lines)
		}
		if stored := w.s.View().Service(s.Id).GetSpec(); stored.GetName() != "swmkey-1-sesame" || stored.Task.Env[0] != "WDNSHR-1-a-sesame=1" {
			t.Errorf("apply version %d stores %v, want the spec as it was", version, stored)
		}
	}
}
