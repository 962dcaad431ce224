package control_test

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

func TestEventsOfOneServiceOrTask(t *testing.T) {
	t.Parallel()
	amongTenants(t, "viewer:a", func(t *testing.T, w tenancy) {
		mine, hidden := storetest.Service("mine", "a"), storetest.Service("hidden", "x")
		storetest.Propose(t, w.store, store.Put(mine, 0), store.Put(hidden, 0))
		first, second, secret := storetest.Task(mine, 1), storetest.Task(mine, 2), storetest.Task(hidden, 1)
		storetest.Propose(t, w.store, store.Put(first, 0), store.Put(secret, 0))
		streams := map[string]func() []proto.Message{}
		for want, id := range map[string]string{
			"create mine.2, remove mine.1, update mine": mine.Id, "remove mine.1": first.Id, "": hidden.Id,
		} {
			streams[want] = w.watch(t, w.alice, &api.EventsRequest{OnlyId: id})
		}
		v := w.store.View()
		storetest.Propose(t, w.store, store.Put(second, 0), store.Delete(v.Task(first.Id)), store.Delete(v.Task(secret.Id)))
		for _, name := range []string{"mine", "hidden", "a-old"} {
			w.must(t, root, "ScaleService", &api.ScaleServiceRequest{Reference: name, Replicas: 7})
		}
		for want, events := range streams {
			var lines []string
			for _, m := range events() {
				lines = append(lines, m.(*api.Event).Action+" "+m.(*api.Event).Name)
			}
			if slices.Sort(lines); strings.Join(lines, ", ") != want {
				t.Errorf("the events are %q, want %q", lines, want)
			}
		}
		for _, r := range []*api.EventsRequest{{OnlyId: mine.Id, SinceIndex: 1}, {OnlyId: mine.Id, Kinds: []api.Kind{api.Kind_KIND_NODE}}} {
			if err := w.As(root).Events(r, &stream[api.Event]{ctx: t.Context()}); warden.CodeOf(api.FromError(err)) != warden.CodeInvalid {
				t.Errorf("Events(%v) = %v, want invalid", r, err)
			}
		}
	})
}
