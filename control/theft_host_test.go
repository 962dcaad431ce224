package control_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"fmt"
	"math/big"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// This file tests that the list of what a thief can use follows what the host had, whatever the
// cluster has done since.

const (
	inState = api.RootPlace_ROOT_PLACE_STATE
	inFile  = api.RootPlace_ROOT_PLACE_FILE
	inHSM   = api.RootPlace_ROOT_PLACE_HSM
)

func (w robbed) changeCluster(change func(*api.Cluster)) {
	w.t.Helper()
	c := api.Clone(w.store.View().Cluster())
	change(c)
	storetest.Propose(w.t, w.store, store.Put(c, c.Meta.Version))
}

// rotateRoot starts a rotation to a new certificate. The letter stands for its key.
func (w robbed) rotateRoot(letter byte, place api.RootPlace) {
	w.t.Helper()
	key := ed25519.NewKeyFromSeed(append(make([]byte, ed25519.SeedSize-1), letter))
	w.changeCluster(func(c *api.Cluster) {
		template := &x509.Certificate{SerialNumber: new(big.Int).SetUint64(c.IssuingGeneration)}
		root, err := x509.CreateCertificate(nil, template, template, key.Public(), key)
		if err != nil {
			w.t.Fatal(err)
		}
		c.OldRoots = append(c.OldRoots, &api.OldRoot{Cert: c.RootCert, IssuingCert: c.IssuingCert, Handover: []byte("handover")})
		c.OldRoots = c.OldRoots[max(0, len(c.OldRoots)-warden.HandoversMax):]
		c.RootCert, c.RootPlace, c.OldRootKeys = root, place, storetest.Hash()
		c.IssuingGeneration++
		c.RootRotation = &api.RootRotation{Generation: c.IssuingGeneration, StartedNs: time.Now().UnixNano()}
	})
}

func (w robbed) endRotation() {
	w.t.Helper()
	w.changeCluster(func(c *api.Cluster) {
		c.RootRotation.EndedNs = time.Now().UnixNano()
		for _, old := range c.OldRoots {
			old.LeftNs = c.RootRotation.EndedNs
		}
	})
}

func (w robbed) replaceRoot(letter byte, place api.RootPlace) {
	w.t.Helper()
	w.rotateRoot(letter, place)
	w.endRotation()
}

func TestTheListHasTheRootKeysThatAManagerHad(t *testing.T) {
	const stolen, signed = "the root CA key, stolen from m2: ", "or a CA that it has signed for m2: "
	move := func(w robbed, place api.RootPlace) { w.changeCluster(func(c *api.Cluster) { c.RootPlace = place }) }
	for name, c := range map[string]struct {
		before       func(w robbed)
		list, report []string
	}{
		"moved to a file": {func(w robbed) { move(w, inFile) },
			[]string{stolen + "run `wardenctl swarm ca --rotate --root-out FILE`", "!HSM"},
			[]string{"may still have a root CA key", "Replace the root CA: `wardenctl swarm ca --rotate --root-out"}},
		"moved into an HSM": {func(w robbed) { move(w, inHSM) },
			[]string{stolen + "run `wardenctl swarm ca --rotate --root-kms URI`", "the PIN"}, []string{"may still have a root CA key", "PIN"}},
		"in new certificates": {func(w robbed) {
			for range 3 * warden.HandoversMax {
				w.replaceRoot('a', inState)
			}
			w.replaceRoot('a', inFile)
		}, []string{stolen}, []string{"may still have a root CA key"}},
		"an old root that is still trusted": {func(w robbed) { w.rotateRoot('b', inFile) },
			[]string{stolen + "wait until the rotation has ended"}, []string{"may still have a root CA key", "See that the rotation ends"}},
		"an old root": {func(w robbed) { w.replaceRoot('b', inFile) },
			[]string{"!" + stolen, "an earlier root CA"}, []string{"!may still have", "earlier root CA key", "Remove that root"}},
		"taken out of an HSM": {func(w robbed) { w.replaceRoot('b', inHSM); move(w, inFile) },
			[]string{"!" + stolen, signed, "the PIN"}, []string{"could sign in an HSM", "PIN"}},
		"an old root in an HSM": {func(w robbed) { w.replaceRoot('b', inHSM); w.replaceRoot('c', inFile) },
			[]string{"!" + signed, "the PIN"}, []string{"!could sign", "PIN"}},
		"noticed during the next rotation": {func(w robbed) { w.remove("m2", false); w.rotateRoot('b', inState) },
			[]string{stolen + "wait until", "!swarm ca --rotate"}, []string{"may still have a root CA key"}},
		"noticed after a new certificate": {func(w robbed) { w.remove("m2", false); w.replaceRoot('a', inState) },
			[]string{stolen + "run `wardenctl swarm ca --rotate`"}, []string{"root CA key"}},
		"noticed after a new key": {func(w robbed) { w.remove("m2", false); w.replaceRoot('b', inHSM) },
			[]string{"!" + stolen, "!HSM", "removed before the theft was noticed"}, []string{"!PIN", "!Replace the root", "audit ls --kind secret"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newRobbed(t, secondManager())
			w.replaceRoot('a', inState)
			c.before(w)
			reply := w.remove("m2", true)
			wantText(t, "the report", fmt.Sprint(reply.FirstSteps, reply.Todo, credentialNames(reply)), c.report...)
			w.wantStolen("after the theft", c.list...)
			w.replaceRoot('z', inState)
			w.wantStolen("under a new root", "!"+stolen, "!"+signed)
		})
	}
}

func TestTheUpgradeEstimatesTheRootKeysOfManagers(t *testing.T) {
	for _, removal := range []string{"before", "after"} {
		w := robbed{world: newWorldOf(t, warden.HostHistoryVersion-1, secondManager()), t: t}
		w.replaceRoot('a', inState)
		w.rotateRoot('b', inFile)
		if removal == "before" {
			w.remove("m2", true)
			w.wantStolen("before the upgrade", "the root CA key, stolen from m2")
			if v := w.store.View(); v.Cluster().PastKeys != nil || v.Tombstones()[0].ManagerKeys != nil {
				t.Error("the state has keys that an older manager would lack")
			}
		}
		w.changeCluster(func(c *api.Cluster) { c.ApplyVersion = warden.ApplyVersion })
		if removal == "after" {
			w.remove("m2", true)
		}
		w.wantStolen("removed "+removal+" the upgrade", "the root CA key, stolen from m2")
		w.endRotation()
		w.rotateRoot('c', inFile)
		w.wantStolen("during a later rotation", "!the root CA key")
	}
}

func TestALateTheftHasTheUnlockKeyOfTheRemoval(t *testing.T) {
	for _, replaced := range []bool{false, true} {
		w := newRobbed(t, secondManager())
		lock := func() {
			w.succeeds("UpdateCluster", &api.UpdateClusterRequest{Autolock: new(true), UnlockRecipient: storetest.Hash()})
		}
		lock()
		w.remove("m2", false)
		want := "unlock-key --rotate"
		if replaced {
			w.succeeds("UpdateCluster", &api.UpdateClusterRequest{Autolock: new(false)})
			lock()
			want = "!" + want
		}
		reply := w.remove("m2", true)
		wantText(t, "the steps", reply.Todo, want)
		wantText(t, "the first steps", reply.FirstSteps, want)
		w.wantStolen("after the theft", want)
	}
}

func TestTheListHasTheRemovedSecretsThatAManagerHad(t *testing.T) {
	demoted := worker("m2")
	demoted.WasManager = true
	for _, m2 := range []*api.Node{secondManager(), demoted} {
		w := newRobbed(t, m2)
		for range 3 {
			w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: "api-key", Data: []byte("value")})
			w.succeeds("RemoveSecret", &api.ReferenceRequest{Reference: "api-key"})
		}
		w.succeeds("CreateSecret", &api.CreateSecretRequest{Name: "session", Generate: &api.SecretRecipe{}, RotateEveryNs: int64(time.Hour)})
		w.succeeds("RemoveSecret", &api.ReferenceRequest{Reference: "session"})
		if got := w.store.View().ExposuresByNode(m2.Id); len(got) != 1 {
			t.Errorf("the exposures of m2 = %v, want one for the name api-key", got)
		}
		wantText(t, "the exposures of a worker", w.remove("box", true).Exposures, "!api-key")
		wantText(t, "the exposures of m2", w.remove("m2", true).Exposures, "api-key")
		w.wantStolen("after the theft", "the removed secret api-key, stolen from m2", "!session")
		w.succeeds("RotateSecret", revokedSecret("api-key"))
		w.wantStolen("after the confirmation", "!api-key")
	}
}

func TestAManagerHadEverySuppliedVersion(t *testing.T) {
	w := newRobbed(t, secondManager())
	for _, value := range []string{"two", "three"} {
		w.succeeds("RotateSecret", &api.RotateSecretRequest{Reference: "db", Data: []byte(value)})
	}
	w.remove("m2", true)
	if got := w.store.View().Stolen(); len(got) != 3 {
		t.Errorf("Stolen() = %v, want all three versions of db", got)
	}
}

func TestRoundsDoNotEndARemovedValueFromBeforeTheJob(t *testing.T) {
	w := newRenewing(t)
	w.must("dana", "CreateSecret", &api.CreateSecretRequest{Name: "pw", Data: []byte("supplied")})
	w.create(makerSpec())
	w.succeed("one")
	w.request(&api.RoundOptions{})
	w.succeed("two")
	w.must("dana", "RemoveSecret", &api.ReferenceRequest{Reference: "pw@1"})
	if got := w.store.View().ExposuresByNode(w.self); len(got) != 1 || got[0].Version != 1 {
		t.Errorf("the exposures of the manager = %v, want that of pw@1", got)
	}
}

func TestTheReportOfAManagerNamesTheGapOfARestore(t *testing.T) {
	m2 := secondManager()
	m2.Meta = &api.Meta{Version: 1, CreatedNs: 1}
	w := newRobbed(t, m2)
	w.changeCluster(func(c *api.Cluster) { c.Restore = &api.Restore{KnownNs: 2} })
	wantText(t, "the steps", w.remove("m2", true).Todo, "Revoke each value that was stored during that time")
	w.wantStolen("after the theft", "secrets that the restore has lost")
}

func TestAStolenValueStaysListedWithTheProblemOfItsJob(t *testing.T) {
	for name, seed := range map[string]string{"without a seed": "", "with a seed": "seed"} {
		t.Run(name, func(t *testing.T) {
			w := newRenewing(t)
			round := func(value, problem string) {
				w.mu.Lock()
				w.problem = problem
				w.mu.Unlock()
				w.succeed(value)
			}
			evict := func(value, problem string) {
				w.request(&api.RoundOptions{Eviction: true})
				if round(value, problem); seed != "" {
					round(value+" again", "")
				}
			}
			list := func(who string) []string {
				return w.must(who, "Status", &api.StatusRequest{}).(*api.StatusReply).Stolen
			}
			w.create(makerSpec(func(s *api.ServiceSpec) { s.Task.Makes.Seed, s.Task.Constraints = seed, []string{"node.hostname==a"} }))
			w.succeed("one")
			node := w.follow().NodeId
			w.must("dana", "RemoveService", &api.ReferenceRequest{Reference: "app"})
			w.must("ada", "RemoveNode", &api.RemoveNodeRequest{Reference: node, Compromised: true})

			w.request(&api.RoundOptions{Eviction: true})
			failure := storetest.Report(w.placed("job"), api.TaskState_TASK_FAILED)
			failure.GetReportTask().Status.Error = "exit code 1: rate limit"
			storetest.Propose(t, w.store, failure)
			w.until("the round has failed", func(*store.View) bool { return w.rounds().Failures > 0 })
			wantText(t, "the list after a failure", list("ada"), "secret pw, stolen from b: job job has not finished", "exit code 1: rate limit")

			evict("two", "NOT\x1b REVOKED")
			w.request(&api.RoundOptions{})
			round("three", "")
			wantText(t, "the list after a later round", list("ada"), "pw, stolen from b: job job has reported a problem (NOT REVOKED)")
			wantText(t, "the list of a viewer", list("vic"), "!NOT REVOKED")

			evict("four", "")
			wantText(t, "the list after a good round", list("ada"), "!has reported")
		})
	}
}
