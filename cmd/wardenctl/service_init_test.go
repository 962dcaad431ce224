package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/dockerview"
)

// TestChooseInit checks what --init stores, as inspect shows it.
func TestChooseInit(t *testing.T) {
	const old, now = warden.ProgramsVersion - 1, warden.ProgramsVersion
	shown := regexp.MustCompile(`"Init":\w+`)
	for _, c := range []struct {
		flag    string
		version uint32
		current *api.TaskSpec
		want    string
	}{
		{"", now, nil, ""},
		{"--init", now, nil, `"Init":true`},
		{"--init=false", now, nil, `"Init":false`},
		{"--init", old, nil, ""},
		{"--init=false", old, nil, string(warden.CodeUnsupported)},
		{"--init", now, &api.TaskSpec{}, ""},
		{"--init", now, &api.TaskSpec{Edition: warden.EditionsVersion}, `"Init":true`},
		{"--init", now, &api.TaskSpec{Container: &api.Container{Init: api.Init_INIT_NEVER}}, `"Init":true`},
		{"--init=false", now, &api.TaskSpec{}, `"Init":false`},
	} {
		cli := &cli{}
		cmd := serviceCreateCommand(cli)
		cmd.ResetFlags()
		u := newServiceChange(cli, cmd, c.current == nil)
		if err := cmd.Flags().Parse(strings.Fields(c.flag)); err != nil {
			t.Fatal(err)
		}
		spec := &api.TaskSpec{}
		if c.current != nil {
			spec = api.Clone(c.current)
		}
		got := string(warden.CodeOf(u.chooseInit(spec, c.current, c.version)))
		b, err := json.Marshal(dockerview.TaskSpec(spec))
		if got += shown.FindString(string(b)); err != nil || got != c.want {
			t.Errorf("%q on %v in apply version %d gave %q, %v, want %q", c.flag, c.current, c.version, got, err, c.want)
		}
	}
}
