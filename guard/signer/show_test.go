package signer

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

// setEach sets one field after the other, at any depth, and calls changed after each step.
func setEach(m protoreflect.Message, changed func(protoreflect.FieldDescriptor)) {
	other := func(zero protoreflect.Value) protoreflect.Value {
		for _, v := range []any{true, "x", []byte("x"), int32(1), int64(1), uint32(1), uint64(1), float32(1), float64(1), protoreflect.EnumNumber(1)} {
			if reflect.TypeOf(v) == reflect.TypeOf(zero.Interface()) {
				return protoreflect.ValueOf(v)
			}
		}
		return zero
	}
	for i := range m.Descriptor().Fields().Len() {
		var v protoreflect.Value
		f := m.Descriptor().Fields().Get(i)
		switch {
		case f.IsMap():
			v = other(m.Mutable(f).Map().NewValue())
			m.Mutable(f).Map().Set(f.MapKey().Default().MapKey(), v)
		case f.IsList():
			v = other(m.Mutable(f).List().NewElement())
			m.Mutable(f).List().Append(v)
		default:
			v = other(m.NewField(f))
			m.Set(f, v)
		}
		changed(f)
		if inner, ok := v.Interface().(protoreflect.Message); ok {
			setEach(inner, changed)
		}
	}
}

func TestEveryFieldIsShown(t *testing.T) {
	for _, m := range []proto.Message{&api.ServiceSpec{}, &api.CharterRules{}, &api.NetworkLine{}, &api.ValueLine{}} {
		before := proto.Clone(m)
		setEach(m.ProtoReflect(), func(f protoreflect.FieldDescriptor) {
			if len(changes(before, m)) == 0 || len(changes(m, before)) == 0 {
				t.Errorf("a change of %s is not shown", f.FullName())
			}
			before = proto.Clone(m)
		})
	}
	for m, known := range map[proto.Message]int{&api.CharterEntry{}: 7, &api.CharterLines{}: 4, &api.OrderLine{}: 3, &api.VolumeLine{}: 7} {
		if m.ProtoReflect().Descriptor().Fields().Len() != known {
			t.Errorf("%T has a new field, which Show and Log must learn", m)
		}
	}
}

func TestADifferenceHasBothSides(t *testing.T) {
	rows := rapid.SliceOf(rapid.Map(rapid.SampledFrom([]string{"a", "b", "c"}), plainRow))
	holds := func(old, next []row) bool {
		var gotOld, gotNext []row
		for _, line := range diff(old, next) {
			if line[0] != '+' {
				gotOld = append(gotOld, plainRow(line[2:]))
			}
			if line[0] != '-' {
				gotNext = append(gotNext, plainRow(line[2:]))
			}
		}
		return slices.Equal(gotOld, old) && slices.Equal(gotNext, next)
	}
	rapid.Check(t, func(t *rapid.T) {
		if !holds(rows.Draw(t, "old"), rows.Draw(t, "next")) {
			t.Fatal("diff loses a row")
		}
	})
	if !holds(slices.Repeat([]row{plainRow("a")}, 3000), slices.Repeat([]row{plainRow("b")}, 3000)) {
		t.Error("diff loses a row of long lists")
	}
	got := diff([]row{plainRow("a"), plainRow("b")}, []row{plainRow("b"), plainRow("c")})
	if want := []string{"- a", "  b", "+ c"}; !slices.Equal(got, want) {
		t.Errorf("diff(a b, b c) = %q, want %q", got, want)
	}
}

// A signer sees each change as a difference, uncut and with invisible characters escaped. A secret
// appears with its size, and with a warning if it is sealed to an outdated key.
func TestShow(t *testing.T) {
	g := guardtest.New(t, "pci")
	g.Order(g.Spec("web", "serve", "--oldest"))
	newest := g.Order(g.Spec("web", "serve", "--safe"))
	gone := g.Order(g.Spec("gone", "true"))
	_, z := folderOf(t, g, g.Value(&api.ValueLine{Config: true, Name: "site"}, "keep\nold\n"))
	long := strings.Repeat("x", 3000)
	change := func(d *guard.Draft) {
		must(d.AddOrder(g.Spec("web", "serve", "\x1b[2K\u202e\u3164\ufe0f", long)))
		must(d.AddValue(&api.ValueLine{Config: true, Name: "site"}, []byte("keep\nhidden\rshown\n\xff")))
		must(d.AddValue(&api.ValueLine{Name: "token", Templated: true}, []byte("s3cret")))
		d.AddNetwork(&api.NetworkLine{Name: "back", Internal: true})
		d.RemoveOrder(gone)
	}
	wantText(t, z.Show(review(g.Charter, change)), `- task.command[1]: "--safe"`, `+ task.command[1]: "\x1b[2K\u202e\u3164\ufe0f"`, long,
		"  | keep\n", "- | old\n", `+ "hidden\rshown\n"`, `+ "\xff"`, "secret token: 6 bytes, sealed to the current zone key", "+ templated: true", "+ internal: true", "remove service gone")
	if shown := z.Show(review(g.Charter, change)); strings.Contains(shown, "s3cret") {
		t.Errorf("Show() has the value of a secret:\n%s", shown)
	}
	rules := api.Clone(g.Charter.Rules())
	rules.Key = must(g.Keys.Rotated()).Public()
	wantText(t, z.Show(review(g.Charter, func(d *guard.Draft) { change(d); d.SetRules(rules) })), "+ key: "+guard.KeyID(rules.Key), "NOT THE CURRENT KEY")
	wantText(t, z.Show(review(g.Charter, func(d *guard.Draft) { d.RemoveOrder(newest) })), `+ task.command[1]: "--oldest"`)
}

func TestShowNamesAMissingSpec(t *testing.T) {
	g, older, newest := shop(t)
	dir, z := folderOf(t, g)
	wantCode(t, "Remove", os.Remove(z.path(specsDir, older.Hash.String())), "")
	z = must(OpenZone(dir, "pci"))
	wantText(t, z.Show(review(z.Charter(), func(d *guard.Draft) { d.RemoveOrder(newest) })), "CANNOT BE SHOWN")
}

func TestShowTellsNewLabelsFromANewValue(t *testing.T) {
	g := guardtest.New(t, "pci")
	other, same := branch(g).Value(&api.ValueLine{Name: "db"}, "b"), g.Value(&api.ValueLine{Name: "db"}, "a")
	_, z := folderOf(t, g)
	for want, stored := range map[string][]byte{"the same value": same, "A DIFFERENT VALUE": other} {
		wantText(t, z.Show(review(g.Charter, func(d *guard.Draft) {
			d.RemoveValue(g.Charter.Value(false, "db", 1))
			d.AddStored(&api.ValueLine{Name: "db", Version: 1, Hash: guard.Sum(stored).Bytes(), Labels: map[string]string{"a": "b"}}, stored)
		})), want)
	}
}
