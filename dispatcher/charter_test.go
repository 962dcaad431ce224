package dispatcher_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

func (n *node) Charter(context.Context, *api.CharterPart) (*api.CharterProgress, error) {
	return nil, api.Error(n.charter)
}

// A node that refuses the charter must still answer `zone verify`. A node that has merely missed
// the charter needs a new session, or it would reject the tasks of the new entries.
func TestOnlyAFailedCharterEndsTheSession(t *testing.T) {
	for code, ends := range map[warden.Code]bool{warden.CodeUnauthentic: false, warden.CodeUnavailable: true, warden.CodeInternal: true} {
		synctest.Test(t, func(t *testing.T) {
			m := newManager(t, store.Wrap(&api.Zone{Id: warden.NewID(), Name: "pci", Meta: &api.Meta{Index: 1}, Guard: &api.ZoneGuard{Length: 1}}))
			m.peer.Zone = "pci"
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			took, err := m.serve(ctx, &node{charter: warden.Errorf(code, "", "no")})
			if strings.Contains(fmt.Sprint(err), "sending the charter") != ends || (took < time.Minute) != ends {
				t.Errorf("after the code %s, Serve = %v after %s; want an early end: %t", code, err, took, ends)
			}
		})
	}
}
