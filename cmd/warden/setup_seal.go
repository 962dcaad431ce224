package main

import (
	"cmp"
	"context"
	"time"

	"warden"
	"warden/autolock"
	"warden/ca"
	"warden/cmd/warden/internal/convert"
	"warden/cmd/warden/internal/hostsetup"
	"warden/daemon"
	"warden/internal/keys/tpm"
	"warden/internal/textfile"
)

// sealTime is how long setup waits for a worker to open, seal or unseal its key file.
const sealTime = 15 * time.Second

// device returns the TPM that the daemon uses.
func (s *setup) device(ctx context.Context) tpm.Device {
	return tpm.New(ctx, s.inForce()[tpm.DeviceVariable])
}

// sealIn returns the value of WARDEN_SEAL as the daemon reads it.
func sealIn(settings convert.Settings) string {
	word, _ := parseSeal(settings[hostsetup.Seal])
	return word
}

// wasSealed reports whether the host was a sealed worker at the start.
func (s *setup) wasSealed() bool {
	return s.member != nil && s.member.Locked && s.member.Role == ca.RoleWorker
}

// readBoxesOr reads a file with boxes, or any other text of at most limit bytes.
func readBoxesOr(ctx context.Context, path string, limit int) ([]byte, error) {
	text, err := textfile.Read(ctx, path, tpm.FileMax)
	if tpm.Find(text) != nil {
		return text, err
	}
	clear(text)
	return textfile.Read(ctx, path, limit)
}

// unbox is tpm.Device.Unbox. A host that has joined needs the content only for a comparison, so a
// failure there is only a warning.
func (s *setup) unbox(ctx context.Context, what string, text []byte) ([]byte, error) {
	content, err := s.device(ctx).Unbox(text)
	if err != nil && s.member != nil {
		s.warn("cannot compare this node with the sealed " + what + ": " + err.Error())
		return nil, nil
	}
	return content, warden.Wrap("opening the "+what, err)
}

// checkSeal refuses a --seal that cannot work. A member whose setting stays gets only a warning.
func (s *setup) checkSeal(ctx context.Context) error {
	if flag := sealIn(s.daemon.flags); s.seal != "" && flag != "" && flag != s.seal {
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the daemon runs with the flag --seal %s", flag),
			"remove that flag from the daemon's unit, restart the daemon, and repeat this command")
	}
	var err error
	switch {
	case s.wasSealed():
		var id autolock.Identity
		id, err = s.member.UnlockWith(s.device(ctx))
		id.Key.Wipe()
		id.ZoneKeys.Wipe()
	case s.seal == daemon.SealTPM:
		_, err = autolock.NewHostKey(s.device(ctx))
	}
	keepsSetting := s.seal == "" || s.seal == sealIn(s.inForce())
	if err != nil && s.member != nil && keepsSetting {
		s.tpmFails = true
		s.warn("this node's TPM fails: " + err.Error() + ". To repair that, " + cmp.Or(warden.HintOf(err), "see `wardenctl status`"))
		return nil
	}
	isWithoutRoot := s.convertsHost() || isRootless(s.dir)
	if err == nil && s.seal == daemon.SealTPM && isWithoutRoot {
		s.tpmGroup, err = convert.TPMGroup(tpm.Path(s.inForce()[tpm.DeviceVariable]))
	}
	return err
}

// grantTPM lets a manager without root use the TPM.
func (s *setup) grantTPM(context.Context) error {
	if s.tpmGroup == "" {
		return nil
	}
	if err := convert.JoinGroup(s.tpmGroup); err != nil {
		return err
	}
	s.daemon.lacksGroup = true
	s.did("Added %s to the group %s, whose members have full control of the TPM.", convert.Account, s.tpmGroup)
	return nil
}

// checkDaemonSeals refuses to join a new host if its daemon would ignore WARDEN_SEAL=tpm.
func (s *setup) checkDaemonSeals(context.Context) error {
	d := s.daemon
	lacksSetting := d.variables != nil && cmp.Or(sealIn(d.flags), sealIn(d.variables)) != daemon.SealTPM
	if s.member == nil && sealIn(s.inForce()) == daemon.SealTPM && lacksSetting {
		return warden.Hint(warden.Errorf(warden.CodeConflict, "", "the daemon runs without %s=%s", hostsetup.Seal, daemon.SealTPM),
			"make its unit read "+convert.SettingsFile+", and repeat this command; it has used no token")
	}
	return nil
}

// awaitSeal waits briefly until a worker runs, with its key file as --seal asks.
func (s *setup) awaitSeal(ctx context.Context) {
	mayChange := s.seal != "" || s.wasSealed()
	if s.role != ca.RoleWorker || !mayChange || s.tpmFails || s.daemon.needsUpgrade() {
		return
	}
	for began := time.Now(); time.Since(began) < sealTime; {
		_ = s.askDaemon(ctx, false) // The caller reports the last answer.
		seal := s.daemon.GetDescription().GetSeal()
		isAsAsked := s.seal == "" || seal.GetSealed() == (s.seal == daemon.SealTPM)
		isDone := (s.daemon.GetState() == daemon.StateRunning && isAsAsked) || seal.GetFailure() != ""
		if isDone || !warden.Sleep(ctx, 100*time.Millisecond) {
			return
		}
	}
}

// reportSeal says what --seal has achieved.
func (s *setup) reportSeal() {
	isSealed := s.daemon.GetDescription().GetSeal().GetSealed()
	if s.daemon.GetState() == daemon.StateLocked {
		isSealed = true
	}
	switch wantsSeal := s.seal == daemon.SealTPM; {
	case s.seal == "":
	case wantsSeal && s.daemon.needsUpgrade():
		s.differ("the daemon is too old to use the TPM", "run `systemctl restart warden` with this version installed")
	case s.role != ca.RoleWorker:
		if wantsSeal {
			s.say("The TPM unlocks this manager only if the cluster has autolock, and after `wardenctl swarm update --auto-unlock allow`. " +
				"Whoever steals the whole host can then unlock it.")
		}
	case isSealed && wantsSeal:
		s.say("This worker's keys are sealed to its TPM.")
	case isSealed:
		s.differ("this worker's keys are still sealed", "follow the advice of `wardenctl status`")
	case wantsSeal:
		s.differ("this worker's keys are not sealed", "follow the advice of `wardenctl status`")
	default:
		s.say("This worker's keys are not sealed.")
	}
}
