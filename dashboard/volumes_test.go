package dashboard

import (
	"strings"
	"testing"
	"testing/synctest"

	"warden/api"
	"warden/store/storetest"
)

func TestAnEmptyVolumeIsAFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := worker("a", "default"), worker("b", "default")
		w := newWorld(t, a, b)
		ctx, admin := t.Context(), w.admin()
		id := must(admin.CreateService(ctx, &api.CreateServiceRequest{Spec: storetest.Mount(storetest.Service("db", "default"), "data").Spec})).Id
		w.run(id, 1, a)
		must(admin.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: a.Id, Force: true}))
		w.run(id, 1, b)
		page := w.open(root)
		page.after(idleRound)
		if want := "task db.1 got an empty volume on node b"; !strings.Contains(page.wire, want) {
			t.Errorf("the page lacks %q", want)
		}
	})
}
