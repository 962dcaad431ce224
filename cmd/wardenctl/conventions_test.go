package main

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerspec"
	"warden/store"
	"warden/test/audittest"
)

// These tests hold every command to the conventions in docs/reference/values.md. The flag --pretty
// is covered by TestNoInspectOrListControlsTheTerminal.

// exceptions says why a command lacks a flag or a sibling that its like have.
var exceptions = map[string]string{
	"backup recipient ls --zone": "recipients belong to the cluster",
	"oidc ls --zone":             "issuers belong to the cluster",
	"context ls --zone":          "contexts belong to this machine",
	"zone ls --zone":             "it lists the zones themselves",
	"audit ls --filter":          "it has a flag for each filter",
	"context ls --filter":        "a machine has few contexts, and Docker's list has no filter either",
	"image ls --filter":          "--node and --zone choose the nodes to ask",
	"identity company rm ls":     "a cluster has one company CA, which `identity company` shows",
	"dashboard --format":         "it serves a page",
	"node report --format":       "it prints a saved text",
	"service logs --format":      "it passes on what tasks wrote",
	"stack logs --format":        "it passes on what tasks wrote",
	"task logs --format":         "it passes on what tasks wrote",
	"zone charter --format":      "it prints the text that signers review; scripts use -q and `zone verify`",
}

// everyLeaf visits the commands that have no subcommands, with their words after "wardenctl".
func everyLeaf(visit func(cmd *cobra.Command, words string)) {
	everyCommand(newRoot(cli.New(nil, io.Discard, nil)), func(cmd *cobra.Command) {
		if !cmd.HasSubCommands() {
			visit(cmd, strings.TrimPrefix(cmd.CommandPath(), "wardenctl "))
		}
	})
}

func isList(cmd *cobra.Command) bool {
	return cmd.Name() == "ls" || cmd.Name() == "explain" || strings.HasPrefix(cmd.Short, "List ")
}

func TestLikeCommandsHaveLikeFlags(t *testing.T) {
	lacking := map[string]bool{}
	everyLeaf(func(cmd *cobra.Command, words string) {
		var flags []string
		short := map[string]string{"label": "l", "quiet": "q", "filter": "f", "follow": "f", "detach": "d", "tail": "n", "env": "e"}
		switch {
		case isList(cmd):
			flags = []string{"format", "quiet", "no-trunc", "filter", "zone"}
		case cmd.Name() == "stats":
			flags = []string{"format", "no-trunc", "zone"}
		case cmd.Name() == "inspect":
			flags, short["format"] = []string{"format", "pretty"}, "f"
		case cmd.Name() == "rm":
			short["force"] = "f"
		case strings.HasPrefix(cmd.Short, "Show "), cmd.Flag("json") != nil, cmd.Flag("list") != nil:
			flags = []string{"format"}
		case cmd.Parent().Name() == "service" && cmd.Flag("detach") != nil && !cmd.Flag("detach").Hidden:
			flags = []string{"quiet"}
		}
		for _, name := range flags {
			key := words + " --" + name
			if lacking[key] = cmd.Flag(name) == nil; lacking[key] && exceptions[key] == "" {
				t.Errorf("`%s` is missing", key)
			}
		}
		for name, want := range short {
			if f := cmd.Flag(name); f != nil && f.Shorthand != want {
				t.Errorf("%s --%s has the shorthand %q, want %q", words, name, f.Shorthand, want)
			}
		}
		for _, sibling := range map[string][]string{"ls": {"list"}, "rm": {"remove", "ls"}, "revoke": {"rm"}, "inspect": {"ls"}}[cmd.Name()] {
			found, _, _ := cmd.Parent().Find([]string{sibling})
			key := words + " " + sibling
			if lacking[key] = found == cmd.Parent(); lacking[key] && exceptions[key] == "" {
				t.Errorf("`%s` has no `%s` beside it", words, sibling)
			}
		}
	})
	for key := range exceptions {
		if !lacking[key] {
			t.Errorf("the exception for `%s` is not needed", key)
		}
	}
}

// withNodes adds to a manager the answers that only nodes can give.
type withNodes struct{ api.ControlServer }

func (withNodes) Images(context.Context, *api.NodeImagesRequest) (*api.ImagesReply, error) {
	return &api.ImagesReply{Images: []*api.NodeImage{{Id: "1"}}}, nil
}

func (withNodes) Usage(_ *api.UsageRequest, stream grpc.ServerStreamingServer[api.NodeUsage]) error {
	for _, name := range []string{"own", "hidden"} {
		stream.Send(&api.NodeUsage{NodeId: audittest.ID(name, "node"), Hostname: name,
			Tasks: []*api.TaskUsage{{TaskId: name, ServiceId: name, ServiceName: name}}})
	}
	return nil
}

// twoZones returns a manager whose zones default and hidden have an object of each kind, and the
// API that root gets from it.
func twoZones(t *testing.T) (*audittest.Manager, api.ControlServer) {
	m := audittest.New(t, func(r store.Record) {
		if s, ok := r.(*api.Service); ok && s.Spec.Run == nil {
			s.Spec.Labels = map[string]string{dockerspec.StackLabel: s.Spec.Name}
		}
	})
	return m, withNodes{m.Control.As(&api.Actor{Kind: "uid", Name: "0"})}
}

// everyZonedList calls visit for all lists with --zone at once, because `stats` waits for a second
// sample. line has the arguments that the command needs. It leaves out `audit ls`, which only
// warns.
func everyZonedList(visit func(line string)) {
	var all sync.WaitGroup
	everyLeaf(func(cmd *cobra.Command, line string) {
		switch {
		case cmd.Name() == "stats":
			line += " --no-stream"
		case !isList(cmd) || cmd.Flag("zone") == nil || line == "audit ls":
			return
		case cmd.Name() != "ls":
			line += " own"
		}
		all.Go(func() { visit(line) })
	})
	all.Wait()
}

func TestZoneSelectsTheEntriesOfEveryList(t *testing.T) {
	_, admin := twoZones(t)
	wardenctl := against(t, admin, ordinaryHost{})
	if code, out := wardenctl("zone", "create", "empty"); code != ui.ExitDone {
		t.Fatal(out)
	}
	check := func(line string) {
		rows := func(zones string) (rows []string) {
			code, out := wardenctl(append(strings.Fields(line), "--format", "json", "--zone", zones)...)
			rows = slices.DeleteFunc(slices.Collect(strings.Lines(out)), func(l string) bool { return strings.HasPrefix(l, "wardenctl: note:") })
			if code != ui.ExitDone || slices.ContainsFunc(rows, func(l string) bool { return !json.Valid([]byte(l)) }) {
				t.Errorf("%s --zone %s = exit %d and %q, want lines of JSON", line, zones, code, out)
			}
			return rows
		}
		if got := rows("empty,default"); len(got) == 0 || strings.Contains(strings.Join(got, ""), "hidden") {
			t.Errorf("%s --zone empty,default = %q, want the entries of default", line, got)
		}
		if got := rows("empty"); len(got) > 0 {
			t.Errorf("%s --zone empty = %q, want nothing", line, got)
		}
	}
	everyZonedList(check)
}

func TestAMistypedZoneDoesNotLookEmpty(t *testing.T) {
	m, admin := twoZones(t)
	wardenctl := asDana(t, m)
	everyZonedList(func(line string) {
		for _, zone := range []string{"absent", "hidden", "defaul", "DEFAULT", "", controlling} {
			code, out := wardenctl(append(strings.Fields(line), "--zone", "default", "--zone", zone)...)
			if code != ui.ExitFailed || !strings.Contains(out, "error: there is no zone ") || strings.Contains(out, "\x1b") {
				t.Errorf("%s --zone %q = exit %d and %q, want an unknown zone", line, zone, code, out)
			}
		}
	})
	wardenctl = against(t, admin, ordinaryHost{})
	for _, line := range []string{"audit ls --zone=", "service ls --filter zone="} {
		for zone, want := range map[string]bool{"absent": true, "default": false} {
			if code, out := wardenctl(strings.Fields(line + zone)...); code != ui.ExitDone || strings.Contains(out, "no zone") != want {
				t.Errorf("%s%s = exit %d and %q, want success, and a warning: %v", line, zone, code, out, want)
			}
		}
	}
}

// guardedHost is a daemon of a guarded zone.
type guardedHost struct{ ordinaryHost }

func (guardedHost) Info(context.Context, *api.InfoRequest) (*api.InfoReply, error) {
	return &api.InfoReply{ApplyVersion: warden.ApplyVersion, Guard: &api.HostGuard{Zone: "pci"}}, nil
}

func TestCommandsPrintWhatTheFormatAsks(t *testing.T) {
	_, admin := twoZones(t)
	wardenctl := against(t, admin, guardedHost{})
	for _, step := range [][2]string{
		{"swarm guard --format json", `{"Zone":"pci",`},
		{"swarm ca --status --format json", `"Hostname":"own"`},
		{"swarm ca --status --format {{.Rotation.UnderWay}}", "false\n"},
		{"task inspect --format {{.ID}} own.1", audittest.ID("own", "task")},
		{"volume create -l a=b --node own data", "data"},
		{"volume inspect --format json data", `"Labels":{"a":"b"}`},
		{"network create -l a=b --zone default back", ""},
		{"network inspect --format json back", `"Labels":{"a":"b"}`},
	} {
		if code, out := wardenctl(strings.Fields(step[0])...); code != ui.ExitDone || !strings.Contains(out, step[1]) {
			t.Errorf("%s = exit %d and %q, want %q", step[0], code, out, step[1])
		}
	}
	t.Setenv("WARDEN_CONFIG", t.TempDir())
	// An unknown placeholder fails even an empty list, so it shows that the list obeys --format.
	everyLeaf(func(cmd *cobra.Command, words string) {
		if cmd.Name() == "ls" {
			if _, out := wardenctl(append(strings.Fields(words), "--format", "{{.Nope}}")...); !strings.Contains(out, "no placeholder .Nope") {
				t.Errorf("%s --format {{.Nope}} = %q, want an unknown placeholder", words, out)
			}
		}
	})
}
