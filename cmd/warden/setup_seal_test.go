package main

import (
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
		{warden.SealVersion, seals, ""},
		{warden.SealVersion - 1, seals, warden.CodeUnsupported},
		{warden.SealVersion, convert.Settings{}, warden.CodeConflict},
	} {
		s := setup{daemon: runningDaemon{InfoReply: &api.InfoReply{ApplyVersion: c.version}, variables: c.variables}}
		s.settings = seals
		if err := s.checkDaemonSeals(t.Context()); warden.CodeOf(err) != c.want {
			t.Errorf("with version %d and the variables %v, checkDaemonSeals() = %v, want [%s]", c.version, c.variables, err, c.want)
		}
	}
}
