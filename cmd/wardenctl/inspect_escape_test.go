package main

import (
	"encoding/json"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/store"
	"warden/test/audittest"
)

// controlling has an escape sequence, a C1 control, DEL, a carriage return, two marks that change
// the direction of text, and an invisible tag from outside the basic plane.
const controlling = "\x1b[2J\u009b31m\x7f\r\u202e\u2066\U000e0041mark"

// withControls puts controlling into a record's texts that people choose.
func withControls(r store.Record) {
	labels := map[string]string{controlling: controlling}
	switch r := r.(type) {
	case *api.Service:
		r.Spec.Labels, r.Spec.Task.Env = labels, []string{"A=" + controlling}
	case *api.Task:
		r.Spec.Env, r.Status.Message = []string{"A=" + controlling}, controlling
	case *api.Node:
		r.Labels = labels
	case *api.Secret:
		r.Labels = labels
	case *api.SecretVersion:
		if r.Config {
			r.Data = []byte(controlling)
		}
	case *api.Network:
		r.Labels = labels
	case *api.Volume:
		r.Labels = labels
	case *api.Zone:
		r.TaskPolicy = &api.TaskPolicy{Images: []string{controlling}}
	case *api.Operator:
		r.Subjects = []string{"CN=" + controlling}
	}
}

// holdsText reports whether a decoded JSON value has a string that ends with text.
func holdsText(v any, text string) bool {
	switch v := v.(type) {
	case string:
		return strings.HasSuffix(v, text)
	case []any:
		return slices.ContainsFunc(v, func(e any) bool { return holdsText(e, text) })
	case map[string]any:
		for _, e := range v {
			if holdsText(e, text) {
				return true
			}
		}
	}
	return false
}

func TestNoInspectOrListControlsTheTerminal(t *testing.T) {
	wardenctl := asDana(t, audittest.New(t, withControls))
	show := func(args ...string) string {
		t.Helper()
		code, out := wardenctl(args...)
		if code != ui.ExitDone || strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && r != '\t' && ui.Unprintable(r) }) {
			t.Errorf("%s = exit %d and %q, want success without control characters", strings.Join(args, " "), code, out)
		}
		return out
	}
	everyCommand(newRoot(cli.New(nil, io.Discard, nil)), func(cmd *cobra.Command) {
		if cmd.Name() != "inspect" {
			return
		}
		noun := cmd.Parent().Name()
		name, ok := map[string]string{"task": audittest.ID("own", "task"), "zone": "default", "operator": "dana"}[noun]
		if !ok {
			name = "own"
		}
		for _, format := range []string{"", "json", "{{json .}}"} {
			var decoded any
			out := show(noun, "inspect", "--format", format, name)
			if err := json.Unmarshal([]byte(out), &decoded); err != nil || !holdsText(decoded, controlling) {
				t.Errorf("%s inspect --format %q = %q, %v, want JSON with the text as it was typed", noun, format, out, err)
			}
		}
		show(noun, "inspect", "--format", "{{.}}", name)
		if out := show(noun, "inspect", "--pretty", name); json.Valid([]byte(out)) || !strings.Contains(out, " "+name+"\n") ||
			!strings.Contains(out, "mark") {
			t.Errorf("%s inspect --pretty = %q, want text with the name and with what was typed", noun, out)
		}
		if ls, _, _ := cmd.Parent().Find([]string{"ls"}); ls.Name() == "ls" {
			for _, format := range []string{"", "json", "{{.}}"} {
				show(noun, "ls", "--format", format)
			}
		}
	})
}
