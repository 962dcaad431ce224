package main

import (
	"cmp"
	"testing"

	"warden"
	"warden/api"
	"warden/cmd/warden/internal/convert"
)

func TestSetupJoinsOnlyWithADaemonThatSeals(t *testing.T) {
	seals := convert.Settings{"WARDEN_SEAL": "tpm"}
	for _, c := range []struct {
		version   uint32
		variables convert.Settings
		want      warden.Code
	}{
		{warden.OldestVersion, seals, ""},
		{warden.OldestVersion - 1, seals, warden.CodeUnsupported},
		{warden.OldestVersion, convert.Settings{}, warden.CodeConflict},
	} {
		s := setup{daemon: runningDaemon{InfoReply: &api.InfoReply{ApplyVersion: c.version}, variables: c.variables}}
		s.settings = seals
		if err := cmp.Or(s.checkDaemonVersion(t.Context()), s.checkDaemonSeals(t.Context())); warden.CodeOf(err) != c.want {
			t.Errorf("with version %d and the variables %v, the checks = %v, want [%s]", c.version, c.variables, err, c.want)
		}
	}
}
