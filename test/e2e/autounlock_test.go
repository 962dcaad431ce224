package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/autolock"
	"warden/autolock/program"
	"warden/test/softhsm"
	"warden/test/testcluster"
	"warden/test/unlocker"
)

// selfUnlocking is a host with an unlock program.
type selfUnlocking struct {
	*testcluster.Host
	t       *testing.T
	program string
}

func newSelfUnlocking(t *testing.T, c *testcluster.Cluster, name, program string) selfUnlocking {
	return selfUnlocking{c.Host(name, "--unlock-program", program), t, program}
}

// found creates a cluster that allows automatic unlock, and returns its unlock key.
func (h selfUnlocking) found() string {
	h.t.Helper()
	h.Ctl("swarm", "init", "--advertise-addr", h.Address)
	wantRefusal(h.t, h.Host, "needs autolock", "swarm", "update", "--auto-unlock", "allow")
	key := unlockKeyText.FindString(h.Ctl("swarm", "update", "--autolock=true", "--auto-unlock", "allow"))
	h.shows("1 of 1 managers ready")
	return key
}

// shows waits until the output of status matches the pattern, whether or not all is well.
func (h selfUnlocking) shows(pattern string) {
	h.t.Helper()
	testcluster.Await(h.t, 3*time.Minute, func() error {
		if out, _, _ := h.Try("status"); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("the status of %s lacks %q:\n%s", h.Name, pattern, out)
		}
		return nil
	})
}

func (h selfUnlocking) restart() { h.Stop(); h.Start() }

// runsFirst sets the commands that a program of unlocker.OpenSSL begins with.
func (h selfUnlocking) runsFirst(commands string) {
	if err := os.WriteFile(h.program+".first", []byte(commands), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

func (h selfUnlocking) keyFile() *autolock.KeyFile {
	h.t.Helper()
	kf, err := autolock.ReadKeyFile(filepath.Join(h.State, "identity", "node.key"))
	if err != nil {
		h.t.Fatal(err)
	}
	return kf
}

// image returns what a copy of the disk and the program reveal.
func (h selfUnlocking) image() autolock.Identity {
	h.t.Helper()
	id, err := h.keyFile().UnlockWith(program.New(h.t.Context(), h.program))
	if err != nil {
		h.t.Fatal(err)
	}
	return id
}

// awaitBeyond waits until the manager has neither the DEK nor the host key of an image.
func (h selfUnlocking) awaitBeyond(image autolock.Identity, unlockKey string) {
	h.t.Helper()
	key, err := autolock.ParseUnlockKey([]byte(unlockKey))
	if err != nil {
		h.t.Fatal(err)
	}
	testcluster.Await(h.t, time.Minute, func() error {
		now, err := h.keyFile().Unlock(key)
		if err != nil {
			return err
		}
		data, err := now.Keyring.Seal([]byte("new data"), nil)
		if _, refusal := image.Keyring.Open(data, nil); refusal == nil || reflect.DeepEqual(now.HostKey, image.HostKey) {
			return fmt.Errorf("%s still has the DEK or the host key of the old image", h.Name)
		}
		return err
	})
}

func TestI9AutoUnlockFollowsTheCluster(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	host := func(name string) selfUnlocking { return newSelfUnlocking(t, c, name, unlocker.OpenSSL(t)) }
	m1, m2, m3 := host("m1"), host("m2"), host("m3")
	key := m1.found()

	t.Log("A manager that joins or is promoted gets a host key, and a failure shows on all managers.")
	m2.runsFirst("echo the KMS is away >&2; exit 1")
	m2.Join(m1.Token("manager"), m1.Host)
	m1.shows(`m2 .*may stay locked after a restart.*the KMS is away`)
	m2.runsFirst("")
	m3.Join(m1.Token("worker"), m1.Host)
	testcluster.AwaitSuccess(t, m1, "node", "promote", "m3")
	m1.shows("3 of 3 managers ready")

	t.Log("All managers return from a loss of power.")
	for _, act := range []func(*testcluster.Host){(*testcluster.Host).Kill, (*testcluster.Host).Start} {
		act(m1.Host)
		act(m2.Host)
		act(m3.Host)
	}
	m1.shows("3 of 3 managers ready")
	testcluster.AwaitOutput(t, m1, `system:auto-unlock +m2 +unlock manager +ok`, "audit", "ls")

	t.Log("A ban makes old images useless, and also reaches a manager that was down.")
	image1, image3 := m1.image(), m3.image()
	testcluster.Await(t, time.Minute, func() error {
		if out, _, code := m1.Try("status"); code != 0 || strings.Contains(out, "has no vote yet") {
			return fmt.Errorf("m3 cannot be spared yet:\n%s", out)
		}
		return nil
	})
	m3.Stop()
	testcluster.AwaitSuccess(t, m1, "swarm", "update", "--auto-unlock", "forbid")
	m1.awaitBeyond(image1, key)
	m3.Start()
	m3.awaitBeyond(image3, key)
	if m1.keyFile().HasHostKey() || m3.keyFile().HasHostKey() {
		t.Error("a key file has a host key after the ban")
	}
	// m3 logs what the other managers have reported before it reaches either state.
	m3.shows(`State: +running|forbidden automatic unlock`)
	// On a stalled machine, no answer of the others may have come in time.
	if log, _ := os.ReadFile(m3.LogPath); strings.Contains(string(log), "that another manager reported") {
		m3.shows(`(?s)State: +locked.*forbidden automatic unlock while this manager was down`)
		unlock(t, m3.Host, key)
	} else {
		t.Log("m3 learned of the ban from its replica.")
	}
	testcluster.AwaitOutput(t, m1, `auto_unlock=true->none`, "audit", "ls")

	t.Log("A demotion removes the host key, and so does the end of autolock.")
	testcluster.AwaitSuccess(t, m1, "swarm", "update", "--auto-unlock", "allow")
	m1.shows("3 of 3 managers ready")
	testcluster.AwaitSuccess(t, m1, "node", "demote", "m3")
	m3.shows(`Role: +worker`)
	testcluster.AwaitSuccess(t, m1, "swarm", "update", "--autolock=false")
	testcluster.Await(t, time.Minute, func() error {
		if m1.keyFile().Locked || m3.keyFile().Locked {
			return fmt.Errorf("a key file is still sealed")
		}
		return nil
	})
}

func TestAutoUnlockWithAFailingProgram(t *testing.T) {
	t.Parallel()
	m := newSelfUnlocking(t, testcluster.New(t), "m1", unlocker.OpenSSL(t))
	m.found()

	t.Log("A program that hangs holds up neither a rotation nor its renewal.")
	image := m.image()
	m.runsFirst("sleep 1000")
	key := m.Line("swarm", "unlock-key", "--rotate", "-q")
	m.awaitBeyond(image, key)
	testcluster.Await(t, time.Minute, func() error {
		if reflect.DeepEqual(m.keyFile().Chain, image.Chain) {
			return fmt.Errorf("the certificate was not renewed")
		}
		return nil
	})

	t.Log("Nor does it hold up the unlock key.")
	m.restart()
	m.shows("is trying to unlock itself|keeps trying")
	unlock(t, m.Host, key)

	t.Log("The manager says why it is locked, and tries again.")
	m.runsFirst("echo the KMS is away >&2; exit 1")
	m.restart()
	m.shows(`(?s)State: +locked.*keeps trying.*exit status 1: the KMS is away`)
	m.runsFirst("")
	m.shows("1 of 1 managers ready")
	testcluster.AwaitOutput(t, m, `system:auto-unlock +m1 +unlock manager +unavailable`, "audit", "ls")

	t.Log("Without the flag, the host key leaves together with its DEK.")
	image, m.Args = m.image(), nil
	m.restart()
	m.shows("cannot unlock itself: the daemon runs without --unlock-program")
	unlock(t, m.Host, key)
	m.awaitBeyond(image, key)
	m.shows(`(?s)0 of 1 managers ready.*stays locked after a restart`)
}

func TestAutoUnlockWithATPM(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "swtpm", "tpm2_pcrextend", "systemd-creds")
	shipped, err := filepath.Abs("../../dist/unlock-tpm2")
	if err != nil {
		t.Fatal(err)
	}
	// The kernel frees the sessions and objects that a process leaves in /dev/tpmrm0. Nothing does
	// that for swtpm, which has room for three of each.
	path := unlocker.Script(t, `export WARDEN_TPM2_DEVICE=swtpm:path=$0.tpm
for kind in -l -t; do tpm2_flushcontext -T $WARDEN_TPM2_DEVICE $kind; done
exec '`+shipped+`' "$@"`)
	powerOn := func() (cut func()) {
		tpm := exec.Command("swtpm", "socket", "--tpm2", "--tpmstate", "dir="+filepath.Dir(path), "--flags", "not-need-init,startup-clear",
			"--server", "type=unixio,path="+path+".tpm", "--ctrl", "type=unixio,path="+path+".tpm.ctrl")
		if err := tpm.Start(); err != nil {
			t.Fatal(err)
		}
		cut = func() {
			_ = tpm.Process.Kill()
			_ = tpm.Wait()
		}
		t.Cleanup(cut)
		testcluster.Await(t, time.Minute, func() error { return exec.Command("tpm2_pcrread", "-T", "swtpm:path="+path+".tpm", "sha256:7").Run() })
		return cut
	}
	withoutPCRs := func(action, input string) (output, said string) {
		var stdout, stderr strings.Builder
		cmd := exec.Command(path, action)
		cmd.Env = append(os.Environ(), "WARDEN_TPM2_PCRS=")
		cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &stdout, &stderr
		if err := cmd.Run(); err != nil {
			fmt.Fprint(&stderr, err)
		}
		return stdout.String(), stderr.String()
	}
	cutPower := powerOn()
	unbound, said := withoutPCRs("wrap", "a key")
	if said != "" {
		t.Fatalf("wrap without PCRs said %q, want nothing", said)
	}
	m := newSelfUnlocking(t, testcluster.New(t), "m1", path)
	key := m.found()
	m.shows("its unlock program warns: .*PCR") // No firmware has measured anything.
	image := m.image()
	m.restart()
	m.shows("1 of 1 managers ready")

	t.Log("After a change of PCR 7, the manager needs the unlock key once.")
	m.Stop()
	if out, err := exec.Command("tpm2_pcrextend", "-T", "swtpm:path="+path+".tpm", "7:sha256="+strings.Repeat("1", 64)).CombinedOutput(); err != nil {
		t.Fatalf("tpm2_pcrextend = %v: %s", err, out)
	}
	m.Start()
	m.shows(`(?s)State: +locked.*keeps trying.*policy`)
	unlock(t, m.Host, key)
	m.awaitBeyond(image, key)
	m.restart()
	m.shows("1 of 1 managers ready")

	t.Log("A key without PCRs survives that change and two power cuts. The third cut locks the TPM.")
	m.Stop()
	for cuts := range 3 {
		if got, said := withoutPCRs("unwrap", unbound); got != "a key" {
			t.Fatalf("unwrap without PCRs after %d power cuts = %q, %q, want %q", cuts, got, said, "a key")
		}
		cutPower()
		cutPower = powerOn()
	}
	if _, said := withoutPCRs("unwrap", unbound); !regexp.MustCompile(`(?s)Power cuts.*WARDEN_SEAL=tpm.*exit status 1`).MatchString(said) {
		t.Errorf("unwrap in a lockout said %q, want a failure with the cause and the alternative", said)
	}
}

func TestAutoUnlockWithAnHSM(t *testing.T) {
	t.Parallel()
	uri, env, remove := softhsm.Token(t)
	c := testcluster.New(t)
	c.Env = append(env, "WARDEN_UNLOCK_KMS="+uri("unlock-m1"))
	m := newSelfUnlocking(t, c, "m1", unlocker.Script(t, `echo $1 >>$0.calls; exec warden-kms $1`))
	key := m.found()
	m.restart()
	m.shows("1 of 1 managers ready")

	t.Log("A wrong PIN is tried only once, because more attempts would lock the token.")
	m.Stop()
	os.Remove(m.program + ".calls")
	c.Env[len(c.Env)-1] += "-wrong"
	m.Start()
	m.shows("does not try again.*the PIN is wrong")
	unlock(t, m.Host, key)
	m.shows("may stay locked after a restart.*the PIN is wrong")
	m.Ctl("swarm", "update", "--cert-expiry", "30d")
	m.Stop()
	if calls, _ := os.ReadFile(m.program + ".calls"); string(calls) != "unwrap\n" {
		t.Errorf("the calls with a wrong PIN = %q, want one unwrap", calls)
	}

	remove()
	m.Start()
	m.shows("keeps trying.*the token is not present")
	if strings.Contains(c.Said(), softhsm.PIN) {
		t.Error("a message or a log contains the PIN")
	}
}
