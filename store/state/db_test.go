package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"warden/api"
)

// Every committed version of the tables agrees with a map, whatever later versions do.
func TestTablesAgreeWithAMap(t *testing.T) {
	const kind = api.Kind_KIND_TASK
	// Some keys are prefixes of others, and some differ only behind entry.head.
	keys := []string{"a", "ab", "b\xff", "12345678", "12345678a", "12345678b"}
	slots := []uint64{0, 1, 255, 256, 1<<64 - 1}
	rapid.Check(t, func(t *rapid.T) {
		d, model := newDB(), map[string]*api.Task{}
		versions := map[*db]map[string]*api.Task{}
		for range 4 {
			d, model = d.edit(), maps.Clone(model)
			for range rapid.IntRange(0, 80).Draw(t, "changes") {
				id := fmt.Sprint(rapid.IntRange(0, 120).Draw(t, "id"))
				if rapid.IntRange(0, 3).Draw(t, "what") == 3 {
					d.delete(kind, id)
					delete(model, id)
					continue
				}
				model[id] = &api.Task{Id: id, ServiceId: rapid.SampledFrom(keys).Draw(t, "service"), NodeId: rapid.SampledFrom(keys).Draw(t, "node"), Slot: rapid.SampledFrom(slots).Draw(t, "slot")}
				d.put(kind, model[id])
			}
			versions[d.commit()] = model
		}
		for d, model := range versions {
			v := &View{db: d}
			all := slices.SortedFunc(maps.Values(model), func(a, b *api.Task) int { return cmp.Compare(a.Id, b.Id) })
			check := func(call string, got []*api.Task, in func(*api.Task) bool) {
				if want := slices.DeleteFunc(slices.Clone(all), func(x *api.Task) bool { return !in(x) }); !slices.Equal(got, want) {
					t.Fatalf("%s = %v, want %v", call, got, want)
				}
			}
			check("EachTask(1)", slices.Collect(v.EachTask("1")), func(x *api.Task) bool { return x.Id[0] == '1' })
			for _, key := range keys {
				check("TasksByNode("+key+")", v.TasksByNode(key), func(x *api.Task) bool { return x.NodeId == key })
			}
			slices.SortStableFunc(all, func(a, b *api.Task) int { return cmp.Compare(a.Slot, b.Slot) })
			for _, key := range keys {
				for _, slot := range slots {
					check(fmt.Sprintf("TasksBySlot(%q, %d)", key, slot), v.TasksBySlot(key, slot), func(x *api.Task) bool { return x.ServiceId == key && x.Slot == slot })
					check(fmt.Sprintf("BySlot(%q, %d)", key, slot), slices.Collect(v.BySlot(key, slot)), func(x *api.Task) bool { return x.ServiceId == key && x.Slot >= slot })
				}
			}
		}
	})
}

// Rules change a table while they loop over it, and trials edit one version at the same time.
func TestLoopsMayChangeTheirTable(t *testing.T) {
	const kind, tokens = api.Kind_KIND_TOKEN, 500
	base := newDB()
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			d, seen := base.edit(), 0
			for i := range tokens {
				d.put(kind, &api.Token{Id: fmt.Sprint(i)})
			}
			for token := range every[*api.Token](d, kind) {
				d.delete(kind, token.Id)
				seen++
			}
			if left := collectIDs(every[Record](d, kind)); seen != tokens || len(left) > 0 {
				t.Errorf("the loop saw %d of %d tokens and left %v", seen, tokens, left)
			}
		})
	}
	wg.Wait()
}

// Older managers compare host names with strings.EqualFold under Unicode 15.0, and all must agree.
func TestFoldedIsEqualFold(t *testing.T) {
	names := []string{"k", "K", "\u212a", "s", "ſ", "ß", "ẞ", "ss", "σ", "ς", "Σ", "i", "İ", "ı", "\xff", "\xfe", "\ufffd", ""}
	for _, a := range names {
		for _, b := range names {
			if got, want := foldedKey(a) == foldedKey(b), strings.EqualFold(a, b); got != want {
				t.Errorf("foldedKey(%q) == foldedKey(%q) is %v, want %v", a, b, got, want)
			}
		}
	}
}
