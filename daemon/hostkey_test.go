package daemon

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/autolock"
	"warden/test/testcluster"
	testprogram "warden/test/unlocker"
)

// The test is not parallel, because it changes trialEvery.
func TestABrokenUnlockProgramShowsBeforeARestart(t *testing.T) {
	was := trialEvery
	trialEvery = 100 * time.Millisecond
	t.Cleanup(func() { trialEvery = was })
	p := newPlace(t)
	p.cfg.UnlockProgram = testprogram.OpenSSL(t)
	// The log says why the program fails.
	p.cfg.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	runsFirst := func(commands string) {
		if err := os.WriteFile(p.cfg.UnlockProgram+".first", []byte(commands), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	facts := func() *api.NodeFacts {
		return must[*api.InfoReply](t)(p.local.Info(t.Context(), &api.InfoRequest{Facts: true})).Facts.Node
	}
	awaitReport := func(text string) {
		t.Helper()
		await(t, "status reports: "+text, func() bool {
			st, _ := p.ctl.Status(t.Context(), &api.StatusRequest{})
			return facts().UnlockProgramFailing && slices.ContainsFunc(st.GetUnwell(), func(line string) bool {
				return strings.Contains(line, "may stay locked after a restart") && strings.Contains(line, text)
			})
		})
	}
	awaitSuccess := func() {
		t.Helper()
		before := facts().UnlockProgramWorkedNs
		testcluster.Await(t, 2*time.Minute, func() error {
			if f := facts(); f.UnlockProgramWorkedNs == before || !f.AutoUnlock || f.UnlockProgramFailing {
				return fmt.Errorf("the program has not worked again; the node's facts are %v", f)
			}
			return nil
		})
	}
	p.start()
	key, to := p.newKey()
	must[*api.InitReply](t)(p.local.Init(t.Context(), &api.InitRequest{Autolock: true, Advertise: p.cfg.Listen, UnlockRecipient: to}))
	must[*api.ChangeReply](t)(p.ctl.UpdateCluster(t.Context(), &api.UpdateClusterRequest{AutoUnlock: new(true)}))
	awaitSuccess()
	hostKey := func() *autolock.HostKey { return must[autolock.Identity](t)(p.read(key)).HostKey }
	first := hostKey()

	runsFirst("echo the KMS is away >&2; exit 1")
	awaitReport("the KMS is away")
	runsFirst("")
	awaitSuccess()

	// The program works, but with another key. Only the operator may bind the manager to that key.
	runsFirst(`[ "$1" = wrap ] && way=-e || way=-d; exec openssl enc $way -aes-256-cbc -iter 1 -pass pass:another`)
	awaitReport("swarm rotate-dek")
	if !reflect.DeepEqual(hostKey(), first) {
		t.Error("a failed trial has replaced the host key")
	}
	must[*api.ChangeReply](t)(p.ctl.RotateDEK(t.Context(), &api.RotateDEKRequest{}))
	awaitSuccess()
	p.end()
	p.start()
	await(t, "the manager has unlocked itself", func() bool { return p.info().State == StateRunning })
}

// token is an autolock.Wrapper that counts how often it unwraps.
type token struct {
	failure error
	unwraps int
}

func (*token) Wrap(key []byte) ([]byte, error) { return hex.AppendEncode(nil, key), nil }

func (k *token) Unwrap(wrapped []byte) ([]byte, error) {
	if k.unwraps++; k.failure != nil {
		return nil, k.failure
	}
	return hex.AppendDecode(nil, wrapped)
}

func TestFailedTrialsBackOff(t *testing.T) {
	var schedule trials
	w := &token{}
	key := must[*autolock.HostKey](t)(autolock.NewHostKey(w))
	schedule.run(key, w)
	wantPauses := func(when string, failure error, want ...int) {
		t.Helper()
		w.failure, w.unwraps = failure, 0
		got := make([]int, len(want))
		for n := range got {
			for ; w.unwraps == n && got[n] <= trialTicksMax; got[n]++ {
				schedule.tick()
				schedule.run(key, w)
				schedule.run(key, w) // The loop also wakes between ticks.
			}
		}
		if !slices.Equal(got, want) || !errors.Is(schedule.failure, failure) {
			t.Errorf("%s: the pauses = %v and the failure = %v, want %v and %v", when, got, schedule.failure, want, failure)
		}
	}
	wrongPIN := errors.New("the PIN is wrong")
	wantPauses("a working program", nil, 1, 1)
	wantPauses("a failing program", wrongPIN, 1, 1, 2, 4, 8, 16, 16)
	wantPauses("a mended program", nil, 16, 1)
	wantPauses("the next failure", wrongPIN, 1, 1, 2)

	w.failure = nil
	key = must[*autolock.HostKey](t)(autolock.NewHostKey(w))
	if schedule.run(key, w); schedule.failure != nil {
		t.Errorf("the failure with a new host key = %v, want none", schedule.failure)
	}
	wantPauses("a new host key", nil, 1)
}
