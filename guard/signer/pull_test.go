package signer

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

func TestAFirstEntryNeedsAPin(t *testing.T) {
	g, dir := guardtest.New(t, "pci"), t.TempDir()
	z, m := must(OpenZone(dir, "pci")), &manager{zone: guardtest.New(t, "pci")}
	wantCode(t, "Pull", z.Pull(t.Context(), m), warden.CodeNotFound)
	wantCode(t, "PullPinned", z.PullPinned(t.Context(), m, g.Charter.Pin()), warden.CodeUnauthentic)
	if files := must(os.ReadDir(dir)); len(files) > 0 {
		t.Errorf("the folder has %v, want nothing", files)
	}
}

func TestPullTakesOnlyWhatContinuesTheChain(t *testing.T) {
	g := guardtest.New(t, "pci")
	behind, other := branch(g), branch(g)
	g.Sign(network("a"))
	other.Sign(network("b"))
	longer, unsigned := branch(other), branch(g)
	longer.Sign(network("c"))
	unsigned.Sign(network("d")).Entry.Signatures = nil
	dir, z := folderOf(t, g)
	for served, want := range map[*guardtest.Zone]warden.Code{behind: "", other: warden.CodeConflict, longer: warden.CodeConflict, unsigned: warden.CodeUnauthentic} {
		wantCode(t, "Pull", z.Pull(t.Context(), &manager{zone: served}), want)
		wantCode(t, "Push", z.Push(t.Context(), &manager{zone: served}, false), want)
		if got := must(OpenZone(dir, "pci")).Charter().Pin(); got != g.Charter.Pin() {
			t.Fatalf("the folder's pin = %s, want %s", got, g.Charter.Pin())
		}
	}
	listed, unlisted := g.Value(&api.ValueLine{Name: "a"}, "x"), []byte("unlisted")
	g.Value(&api.ValueLine{Name: "withheld"}, "x")
	g.Order(g.Spec("web", "true"))
	wantCode(t, "Pull", z.Pull(t.Context(), &manager{zone: g, values: [][]byte{listed, unlisted}}), "")
	if orders, values := z.Missing(); len(orders) != 0 || len(values) != 1 {
		t.Errorf("Missing = %v, %v, want only the withheld value", orders, values)
	}
	_, err := z.Value(guard.Sum(unlisted))
	wantCode(t, "Value(unlisted)", err, warden.CodeNotFound)
}

func TestPushSendsALargeCharterAndEnds(t *testing.T) {
	g := guardtest.New(t, "pci")
	m := &manager{zone: branch(g), forgets: true}
	labels := map[string]string{"large": strings.Repeat("x", 600<<10)}
	for i := range 3 {
		spec := g.Spec(fmt.Sprint("s", i), "true")
		spec.Labels = labels
		g.Order(spec)
		g.Sign(func(d *guard.Draft) { d.AddNetwork(&api.NetworkLine{Name: spec.Name, Labels: labels}) })
	}
	_, z := folderOf(t, g)
	wantCode(t, "Push(to managers that keep nothing)", z.Push(t.Context(), m, false), warden.CodeUnavailable)
	m.forgets = false
	wantCode(t, "Push", z.Push(t.Context(), m, false), "")
	if p := m.zone.Charter.Progress(); p.Length != 7 || len(p.MissingSpecs) > 0 {
		t.Errorf("the managers' progress = %v, want 7 entries and all specs", p)
	}
}

func TestOnlyASignedRivalMakesAFork(t *testing.T) {
	g, bob := guardtest.New(t, "pci"), guardtest.NewSigner(t)
	g.Rules(func(r *api.CharterRules) { r.Deployers = guardtest.Signers(1, g.Signer, bob) })
	behind, rival := branch(g), branch(g)
	rival.Signer = bob
	rival.Sign(network("theirs"))
	for name, change := range map[string]func(*api.CharterRules){
		"a removed signer":   func(r *api.CharterRules) { r.Deployers = guardtest.Signers(1, g.Signer) },
		"a higher threshold": func(r *api.CharterRules) { r.Deployers.Threshold = 2 },
		"a new zone key":     func(r *api.CharterRules) { r.Key = must(g.Keys.Rotated()).Public() },
	} {
		ours := branch(g)
		ours.Rules(change)
		_, z := folderOf(t, ours)
		_, err := z.Fork(t.Context(), &manager{zone: rival})
		wantCode(t, "Fork(after "+name+")", err, warden.CodeDenied)
	}
	g.Sign(network("ours"))
	g.Sign(network("more"))
	dir, z := folderOf(t, g)
	if f := must(z.Fork(t.Context(), &manager{zone: behind})); f != nil {
		t.Errorf("Fork(managers that are behind) = %v, want nil", f)
	}
	_, err := z.Fork(t.Context(), &manager{zone: guardtest.New(t, "pci")})
	wantCode(t, "Fork(another first entry)", err, warden.CodeDenied)
	f := must(z.Fork(t.Context(), &manager{zone: rival}))
	wantText(t, f.String(), "add network ours", "add network theirs")
	wantCode(t, "Take", f.Take(t.Context()), "")
	if must(OpenZone(dir, "pci")).Charter().Pin() != rival.Charter.Pin() || len(must(os.ReadDir(z.path(discardedDir)))) != 2 {
		t.Error("the folder lacks the rival's chain, or the two discarded entries")
	}
}

func TestAnEntryAndItsSpecsAreOnePush(t *testing.T) {
	g := guardtest.New(t, "pci")
	m := &manager{zone: branch(g)}
	g.Order(g.Spec("web", "true"))
	_, z := folderOf(t, g)
	if err := z.Push(t.Context(), m, false); err != nil || m.pushes != 1 {
		t.Errorf("Push = %v after %d calls, want one call", err, m.pushes)
	}
}

// unguarded is a manager without a charter. It answers with err, or with an empty reply.
type unguarded struct {
	api.ControlClient
	err error
}

func (u unguarded) ReadCharter(context.Context, *api.ReadCharterRequest, ...grpc.CallOption) (*api.ReadCharterReply, error) {
	return nil, u.err
}

func TestPullTellsAMissingCharterFromAFailure(t *testing.T) {
	_, z := folderOf(t, guardtest.New(t, "pci"))
	for want, answers := range map[string][]error{
		"is not guarded": {nil, warden.Errorf(warden.CodeNotFound, "", "no such zone")},
		"no leader":      {warden.Errorf(warden.CodeUnavailable, "", "no leader")},
	} {
		for _, answer := range answers {
			wantText(t, fmt.Sprint(z.Pull(t.Context(), unguarded{err: answer})), want)
		}
	}
}

func TestARequestAsksForALimitedNumberOfHashes(t *testing.T) {
	w := wanted{}
	for i := range hashesMax + 1 {
		w[guard.Sum(fmt.Append(nil, i))] = true
	}
	if got := len(w.some()); got != hashesMax {
		t.Errorf("some() of %d hashes has %d, want %d", len(w), got, hashesMax)
	}
}

func TestSmallEntriesAreOnePush(t *testing.T) {
	g := guardtest.New(t, "pci")
	m := &manager{zone: branch(g)}
	g.Sign(network("a"))
	g.Sign(network("b"))
	_, z := folderOf(t, g)
	if err := z.Push(t.Context(), m, false); err != nil || m.pushes != 1 {
		t.Errorf("Push = %v after %d calls, want one call", err, m.pushes)
	}
}
