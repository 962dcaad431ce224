package main

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// released is a small source tree that stands for a release.
var released = map[string]string{
	"store/store.go": `package store
import "io"
const Limit = 4
type View struct{ Index int }
func (v *View) Write(w io.Writer) {}
func Open(dir string) *View { return nil }
func Close() {}
func helper() {}`,
	"control/control.go": `package control
import ("warden/internal/tally"; "warden/store")
func Read(v *store.View) {}
func Calls() *tally.Sum { return nil }`,
	"internal/tally/tally.go": `package tally
type Sum int
type Rate int
func Count() {}`,
	"api/objects.proto": `syntax = "proto3";
package v1;
enum Role { ROLE_WORKER = 0; ROLE_MANAGER = 1; }
message Node { string id = 1; repeated string labels = 2; oneof of { bool up = 3; } }
message Empty {}
service Control { rpc Get(Node) returns (Node); }`,
	"cmd/wardenctl/zone.go": `package main
func zoneListing() listing {
	l := listing{fields: []string{"ID", "Name", "Labels"}, shown: []string{"ID", "Name"}}
	l.shown = slices.Insert(l.shown, len(l.shown)-1, "Stale")
	return l
}
func status() { shown := []string{"Node", "Lock"}; print(listing{fields: shown, shown: shown}) }
func exposed() { print("  SECRET\tVERSION") }
func host() string { return os.Getenv("WARDEN_HOST") }`,
}

// edited returns the surface of released after one replacement, with further files.
func edited(t *testing.T, deps *dependencies, from, to string, more map[string]string) (surface, error) {
	t.Helper()
	files := maps.Clone(released)
	maps.Copy(files, more)
	tree, found := fstest.MapFS{}, false
	for name, text := range files {
		found = found || strings.Contains(text, from)
		if text != "" {
			tree[name] = &fstest.MapFile{Data: []byte(strings.Replace(text, from, to, 1))}
		}
	}
	if !found {
		t.Fatalf("no file contains %q", from)
	}
	return readSurface(tree, nil, deps)
}

// Additions and internal moves are compatible. Removing or changing a released Go name, column,
// variable or protobuf element is reported as a break.
func TestBreaks(t *testing.T) {
	moved := map[string]string{
		"store/store.go": `package store
import "warden/store/state"
const Limit = 4
type View = state.View
func Open(dir string) *View { return nil }
func Close() {}`,
		"store/state/state.go": `package state
import "io"
type View struct{ Index int }
func (v *View) Write(w io.Writer) {}`,
	}
	cut := map[string]string{
		"cmd/wardenctl/zone.go": "package main",
		"cmd/wardenctl/internal/zones/zone.go": strings.NewReplacer("package main", "package zones", "zoneListing", "ZoneListing",
			"listing", "ui.Listing", "fields", "Fields", "shown", "Shown").Replace(released["cmd/wardenctl/zone.go"]),
	}
	inWing := map[string]string{
		"internal/tally/tally.go":       "",
		"internal/state/tally/tally.go": released["internal/tally/tally.go"],
		"control/control.go":            strings.Replace(released["control/control.go"], "internal/", "internal/state/", 1),
	}
	deps := newDependencies()
	old, err := edited(t, deps, "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, from, to string
		files          map[string]string // an empty text removes the file
		want           string            // the first difference; empty if there is none
	}{
		{name: "no change"},
		{name: "new function", from: "func helper", to: "func Helper"},
		{name: "internal package", from: "func Count", to: "func count"},
		{name: "moved type", files: moved},
		{name: "internal package in another wing", files: inWing},
		{name: "moved tables", files: cut},
		{name: "last column", from: `{"ID", "Name"}}`, to: `{"ID", "Name"}}; l.shown = append(l.shown, "Age")`},
		{name: "renamed table", from: "func zoneListing", to: "func zones"},
		{name: "new field", from: "string id = 1;", to: "string id = 1; string zone = 4;"},

		{"removed function", "func Close", "func close", nil, "go warden/store Close: removed"},
		{"changed signature", "dir string", "dir []byte", nil, "go warden/store Open: changed from func(string) *View to func([]byte) *View"},
		{"changed constant", "Limit = 4", "Limit = 5", nil, "go warden/store Limit: value changed from 4 to 5"},
		{"removed package", "", "", map[string]string{"control/control.go": ""}, "package warden/control: removed"},
		{"other internal type", "tally.Sum", "tally.Rate", inWing,
			"go warden/control Calls: changed from func() *warden/internal/tally.Sum to func() *warden/internal/tally.Rate"},
		{"moved type loses a method", ") Write", ") write", moved, "go warden/store (*View).Write: removed"},
		{"moved type loses a field", "Index int", "", moved, "go warden/store View.Index: removed"},

		{"column in the middle", `{"ID", "Name"}`, `{"ID", "Age", "Name"}`, nil, "table zoneListing: the columns [ID Name] do not come first"},
		{"occasional column in the middle", "return l", `l.shown = slices.Insert(l.shown, 1, "Age"); return l`, nil,
			"table zoneListing: the columns [ID Age Name] begin with no released layout"},
		{"removed occasional column", `"Stale"`, `"Old"`, nil, "table zoneListing: the columns [ID Stale Name] do not come first"},
		{"swapped columns", `"Node", "Lock"`, `"Lock", "Node"`, nil, "table status: the columns [Node Lock] do not come first"},
		{"changed header line", `SECRET\t`, `SECRET\tZONE\t`, nil, "table exposed: the columns [SECRET VERSION] do not come first"},
		{"removed placeholder", `, "Labels"`, "", nil, "table zoneListing: placeholder Labels removed"},
		{"moved table loses a column", `"ID", "Name"}}`, `"ID"}}`, cut, "table zoneListing: the columns [ID Name] do not come first"},
		{"removed table", `print("  SECRET\tVERSION")`, "", nil, "table exposed: removed"},
		{"removed variable", "WARDEN_HOST", "WARDEN_ADDRESS", nil, "variable wardenctl WARDEN_HOST: removed"},

		{"renumbered field", "id = 1", "id = 4", nil, "proto v1.Node.id: changed from string = 1 to string = 4"},
		{"renamed field", "string id", "string key", nil, "proto v1.Node.id: removed"},
		{"changed field type", "string id", "Role id", nil, "proto v1.Node.id: changed from string = 1 to v1.Role = 1"},
		{"changed cardinality", "repeated ", "", nil, "proto v1.Node.labels: changed from repeated string = 2 to string = 2"},
		{"field leaves its oneof", "bool up = 3; }", "bool down = 4; } bool up = 3;", nil, "proto v1.Node.up: changed from oneof of bool = 3 to bool = 3"},
		{"renumbered enum value", "MANAGER = 1", "MANAGER = 2", nil, "proto v1.ROLE_MANAGER: changed from Role = 1 to Role = 2"},
		{"removed message", "message Empty {}", "", nil, "proto v1.Empty: removed"},
		{"streaming RPC", "returns (", "returns (stream ", nil,
			"proto v1.Control.Get: changed from (v1.Node) returns (v1.Node) to (v1.Node) returns (stream v1.Node)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			today, err := edited(t, deps, c.from, c.to, c.files)
			if err != nil {
				t.Fatal(err)
			}
			if got := append(old.breaks(today), ""); got[0] != c.want {
				t.Errorf("breaks() = %q, want %q first", got, c.want)
			}
			// The comparison must leave today unchanged, because further releases are compared with
			// it.
			later, err := edited(t, deps, c.from, c.to, c.files)
			if err != nil {
				t.Fatal(err)
			}
			if got := later.breaks(today); got != nil {
				t.Errorf("breaks(an equal tree) = %q, want none", got)
			}
		})
	}
}

// Columns that the check cannot evaluate must fail it, or they could change unnoticed.
func TestComputedColumnsAreRefused(t *testing.T) {
	for _, from := range []string{`[]string{"ID", "Name"}`, "len(l.shown)-1"} {
		if _, err := edited(t, newDependencies(), from, "computed()", nil); err == nil || !strings.Contains(err.Error(), "cannot evaluate") {
			t.Errorf("with computed() for %s: readSurface() = %v, want an error", from, err)
		}
	}
}

func TestOneNameInTwoWingsIsRefused(t *testing.T) {
	_, err := edited(t, newDependencies(), "", "", map[string]string{
		"internal/state/tally/tally.go": "package tally",
		"control/other.go":              `package control; import _ "warden/internal/state/tally"`,
	})
	if err == nil || !strings.Contains(err.Error(), "rename one") {
		t.Errorf("readSurface() = %v, want an error about the two packages tally", err)
	}
}

// readCommands lists a program's commands, aliases and flags, including hidden and inherited ones.
// Removing or changing one is a break.
func TestCommands(t *testing.T) {
	tree := fstest.MapFS{"cmd/ctl/main.go": {Data: []byte(`package main
import "github.com/spf13/cobra"
func main() {
	root, ls := &cobra.Command{Use: "ctl"}, &cobra.Command{Use: "ls NAME", Aliases: []string{"list"}, Hidden: true}
	root.AddCommand(ls)
	root.PersistentFlags().String("host", "", "")
	ls.Flags().BoolP("quiet", "q", false, "")
	ls.Flags().MarkHidden("quiet")
	root.ExecuteContext(nil)
}`)}}
	for _, name := range []string{"go.mod", "go.sum"} { // they pin cobra
		data, err := os.ReadFile("../../" + name)
		if err != nil {
			t.Fatal(err)
		}
		tree[name] = &fstest.MapFile{Data: data}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	today, err := readCommands(dir)
	const want = `command ctl
command ctl list
command ctl ls
flag ctl --host: string
flag ctl ls --host: string
flag ctl ls --quiet: bool
flag ctl ls -q: --quiet
`
	if err != nil || today.String() != want {
		t.Fatalf("readCommands() = %v, %v, want %s", today, err, want)
	}
	old := parseFacts("# a comment\n" + want + "command ctl rm\nflag ctl ls --all: bool\nflag ctl ls --host: int\nflag ctl ls -q: --quick\n")
	broken := []string{
		"command ctl rm: removed",
		"flag ctl ls --all: removed",
		"flag ctl ls --host: changed from int to string",
		"flag ctl ls -q: changed from --quick to --quiet",
	}
	if got := old.breaks(today); !slices.Equal(got, broken) {
		t.Errorf("breaks() = %q, want %q", got, broken)
	}
}

func TestAccepted(t *testing.T) {
	list, err := parseAccepted("# A reason.\nv1 (*T).M: removed\n… Client.…: added\n\n# Another reason.\nv1 Gone: removed\n")
	if err != nil {
		t.Fatal(err)
	}
	got := list.judge([]string{"v1 (*T).M: removed", "v2 (*T).M: removed", "v1 Client.Get: added", "v2 Client.Put: added"})
	want := []string{"v2 (*T).M: removed", "accepted, but not a difference: v1 Gone: removed"}
	if !slices.Equal(got, want) {
		t.Errorf("judge() = %q, want %q", got, want)
	}
	if _, err := parseAccepted("# A reason.\nv1 A: removed\n\nv1 B: removed\n"); err == nil {
		t.Error("parseAccepted(an entry without a reason) = nil, want an error")
	}
}
