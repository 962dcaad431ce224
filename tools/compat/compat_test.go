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
	"dockerapi/nodes.go": `package dockerapi
var routes = []route{{pattern: "GET /nodes/{id}"}}`,
	"dashboard/http.go": `package dashboard
func Serve() { mux.HandleFunc("GET /api/stream", nil) }`,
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
func edited(t *testing.T, from, to string, more map[string]string) (surface, error) {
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
	return readSurface(tree, nil)
}

// texts returns the text of each difference.
func texts(differences []difference) (all []string) {
	for _, d := range differences {
		all = append(all, d.text)
	}
	return all
}

// Additions and changes of Go names are compatible. Removing or changing a released column,
// variable, route or protobuf element is reported as a break.
func TestBreaks(t *testing.T) {
	cut := map[string]string{
		"cmd/wardenctl/zone.go": "package main",
		"cmd/wardenctl/internal/zones/zone.go": strings.NewReplacer("package main", "package zones", "zoneListing", "ZoneListing",
			"listing", "ui.Listing", "fields", "Fields", "shown", "Shown").Replace(released["cmd/wardenctl/zone.go"]),
	}
	old, err := edited(t, "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, from, to string
		files          map[string]string // an empty text removes the file
		want           string            // the first difference; empty if there is none
	}{
		{name: "no change"},
		{name: "renamed function", from: "func Serve", to: "func Run"},
		{name: "route of the dashboard", from: "/api/stream", to: "/api/events"},
		{name: "moved tables", files: cut},
		{name: "last column", from: `{"ID", "Name"}}`, to: `{"ID", "Name"}}; l.shown = append(l.shown, "Age")`},
		{name: "renamed table", from: "func zoneListing", to: "func zones"},
		{name: "new field", from: "string id = 1;", to: "string id = 1; string zone = 4;"},

		{"removed route", "GET /nodes", "POST /nodes", nil, "route GET /nodes/{id}: removed"},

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
			today, err := edited(t, c.from, c.to, c.files)
			if err != nil {
				t.Fatal(err)
			}
			if got := append(texts(old.breaks(today)), ""); got[0] != c.want {
				t.Errorf("breaks() = %q, want %q first", got, c.want)
			}
		})
	}
}

// Columns that the check cannot evaluate must fail it, or they could change unnoticed.
func TestComputedColumnsAreRefused(t *testing.T) {
	for _, from := range []string{`[]string{"ID", "Name"}`, "len(l.shown)-1"} {
		if _, err := edited(t, from, "computed()", nil); err == nil || !strings.Contains(err.Error(), "cannot evaluate") {
			t.Errorf("with computed() for %s: readSurface() = %v, want an error", from, err)
		}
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
	if got := texts(old.breaks(today)); !slices.Equal(got, broken) {
		t.Errorf("breaks() = %q, want %q", got, broken)
	}
}

func TestChangelogAnnouncesBreaks(t *testing.T) {
	commands := parseFacts("command ctl node\ncommand ctl node ls\nflag ctl node ls --quiet: bool\nflag ctl --host: string\nflag ctl node --host: string\n")
	without := func(lost ...string) []difference {
		today := maps.Clone(commands)
		for _, fact := range lost {
			delete(today, fact)
		}
		return commands.breaks(today)
	}
	old, err := edited(t, "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	after := func(from, to string) []difference {
		today, err := edited(t, from, to, nil)
		if err != nil {
			t.Fatal(err)
		}
		return old.breaks(today)
	}
	coming := func(item string) string { return "# Changelog\n\n## 0.7 (unreleased)\n\n" + item + "\n\n## 0.6\n" }
	quiet := without("flag ctl node ls --quiet")
	for _, c := range []struct {
		name        string
		differences []difference
		changelog   string
		accepted    bool
	}{
		{"no difference", nil, "", true},
		{"flag", quiet, coming("- Removed: `ctl node ls --quiet`. Use `--format`."), true},
		{"command with its flags", without("command ctl node ls", "flag ctl node ls --quiet"), coming("- Removed: `ctl node ls`."), true},
		{"inherited flag", without("flag ctl --host", "flag ctl node --host"), coming("- Removed: `ctl --host`."), true},
		{"variable", after("WARDEN_HOST", "WARDEN_ADDRESS"), coming("- Changed: `WARDEN_HOST` is `WARDEN_ADDRESS`."), true},
		{"route", after("GET /nodes", "POST /nodes"), coming("- Removed: `GET /nodes/{id}`."), true},
		{"column", after(`SECRET\t`, `SECRET\tZONE\t`), coming("- Changed: `VERSION` is the third column."), true},

		{"no item", quiet, coming(""), false},
		{"another flag", quiet, coming("- Removed: `ctl node ls --all`."), false},
		{"the program alone", quiet, coming("- Changed: `ctl` needs a newer daemon."), false},
		{"a mere mention", quiet, coming("- Run `ctl node ls --quiet` first."), false},
		{"the upgrade step", quiet, coming("- Removed: `ctl nodes`. Use `ctl node ls --quiet`."), false},
		{"an earlier release", quiet, coming("") + "- Removed: `ctl node ls --quiet`.\n", false},
		{"no coming release", quiet, "## 0.6\n- Removed: `ctl node ls --quiet`.\n", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := judge(c.differences, c.changelog)
			if (err == nil) != c.accepted {
				t.Fatalf("judge(%q, %q) = %v, want accepted = %v", c.differences, c.changelog, err, c.accepted)
			}
			if err == nil {
				return
			}
			// The error ends with an item that satisfies the check.
			_, item, _ := strings.Cut(err.Error(), "\n  - ")
			if !strings.Contains(err.Error(), changelogFile) || judge(c.differences, coming("- "+item)) != nil {
				t.Errorf("judge() = %v, want the item to add to %s", err, changelogFile)
			}
		})
	}
}
