package keeper

import (
	"bytes"
	"cmp"
	"encoding/pem"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/executor"
	"warden/identity/keeper/internal/keystore"
	"warden/internal/chans"
	"warden/internal/sensitive"
)

// deliveryPatience is how long a task whose files cannot be replaced or loaded keeps its node
// unsettled. A task can cause that failure itself, and must not hold up the rotation of the whole
// cluster.
const deliveryPatience = time.Minute

// Task is the identity of one task. Only one goroutine at a time may call First and Deliver.
type Task struct {
	k    *Keeper
	id   string
	news chan struct{} // capacity 1

	adopted bool // an earlier daemon gave the task its first files
	again   bool // the next Deliver must give the files even if the task has them
	wanted  bool // the task is meant to run, so its SVID is renewed
	svid    *svid
	pending *pendingKey
	tokens  tokens
	given   files     // what the task has; zero before First or Resume
	trouble error     // why the task does not get the SVID that is due
	told    error     // the first of problem and companyTrouble when news was last signalled
	failing time.Time // since when each delivery has failed, or zero
	retry   time.Time // no key is sent before this time

	companyTrouble error // why the task does not get the company certificate that is due

	loads    uint64    // counts the calls of AwaitLoad
	unloaded time.Time // when the program got files that it has yet to load, or zero
}

// files is one version of a task's files.
type files struct {
	svid      *svid
	bundle    []byte
	tokens    *tokenSet
	documents documents
}

// Add starts to keep the identity of a task. adopted says that the task runs already. The caller
// must call Drop when the task has ended.
func (k *Keeper) Add(taskID string, adopted bool) *Task {
	t := &Task{k: k, adopted: adopted, id: taskID, news: make(chan struct{}, 1)}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.tasks == nil {
		k.tasks = map[string]*Task{}
	}
	k.tasks[taskID] = t
	return t
}

// Drop wipes the task's keys and forgets the task.
func (t *Task) Drop() {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	delete(t.k.tasks, t.id)
	t.dropPending()
	if t.svid != nil {
		t.svid.key.Wipe()
	}
	t.svid, t.tokens.set, t.given.tokens = nil, nil, nil
}

// Want records whether the task is meant to run. Managers sign only for such a task.
func (t *Task) Want(runs bool) {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.wanted = runs
}

// Resume copies the files that an earlier daemon gave the task. The files count as outdated once a
// manager has called, because that daemon may have died before it sent the signal.
func (t *Task) Resume(has executor.IdentityFiles) error {
	block, _ := pem.Decode(has.SVID)
	if block == nil {
		return warden.Errorf(warden.CodeInvalid, "", "the task's SVID is not in PEM")
	}
	cert, err := parseCert(block.Bytes)
	if err != nil {
		return err
	}
	tokens, err := newTokenSet(slices.Collect(maps.Keys(has.Tokens)), slices.Collect(maps.Values(has.Tokens)))
	if err != nil {
		return err
	}
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.tokens.set = cmp.Or(t.tokens.set, tokens)
	t.given = files{svid: newSVID(cert, sensitive.Bytes{}, companyCert{})}
	if t.svid == nil {
		t.svid = newSVID(cert, has.Key.Clone(), resumeCompany(has.Company, cert))
	}
	t.wake()
	return nil
}

// News signals that the result of State or CompanyTrouble may have changed, or that Deliver has
// work.
func (t *Task) News() <-chan struct{} { return t.news }

// State reports whether an SVID and all tokens have arrived for the task, and returns the error
// that holds up the next ones, if any. The error has CodeClock if the cause is a wrong clock, and
// CodeWrongZone if the zone does not allow an audience.
func (t *Task) State() (ready bool, trouble error) {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	return t.svid != nil && t.tokens.set.covers(t.tokens.audiences), t.problem()
}

func (t *Task) problem() error { return cmp.Or(t.trouble, t.tokens.refusal, t.tokens.withheld) }

func (t *Task) newest() files { return files{t.svid, t.k.bundle, t.tokens.set, t.k.documents} }

// First returns the files with which a ready task starts. The caller wipes the key.
func (t *Task) First() executor.IdentityFiles {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.given = t.newest()
	return t.given.contents()
}

// Deliver calls give with the newest files, unless the task has them. The files count as delivered
// when give returns nil.
func (t *Task) Deliver(give func(executor.IdentityFiles) error) error {
	t.k.mu.Lock()
	if !t.deliverable() {
		t.k.mu.Unlock()
		return nil
	}
	next := t.newest()
	t.again = false
	contents := next.contents()
	t.k.mu.Unlock()
	defer contents.Key.Wipe()
	err := give(contents)
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.again = t.again || err != nil
	if err == nil {
		t.given, t.failing = next, time.Time{}
	} else if t.failing.IsZero() {
		t.failing = time.Now()
	}
	return err
}

// DeliverAgain makes the next Deliver give the files, even if the task has them.
func (t *Task) DeliverAgain() {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.again = true
	t.wake()
}

// AwaitLoad keeps the node unsettled until the program has loaded the files that it has been
// given, or for deliveryPatience. See Loading.
func (t *Task) AwaitLoad() {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	t.loads++
	if t.unloaded.IsZero() {
		t.unloaded = time.Now()
	}
}

// Loading must be called before the program is told to load its files. Call loaded when the program
// has loaded them, to end the wait of AwaitLoad.
func (t *Task) Loading() (loaded func()) {
	t.k.mu.Lock()
	defer t.k.mu.Unlock()
	loads := t.loads
	return func() {
		t.k.mu.Lock()
		defer t.k.mu.Unlock()
		t.unloaded = time.Time{}
		if t.loads != loads { // Newer files have arrived meanwhile.
			t.unloaded = time.Now()
		}
	}
}

// deliverable reports whether newer files exist than those that the task has. A new bundle waits
// for an SVID that is on its way, because the bundle may lack the CA of the present SVID. In the
// same way, a new key set waits for tokens that are on their way.
func (t *Task) deliverable() bool {
	complete := t.svid != nil && t.k.bundle != nil
	awaitsAnswer := t.pending != nil || t.tokens.asked
	if !complete || awaitsAnswer {
		return false
	}
	return t.again || !t.given.equal(t.newest())
}

// awaited reports whether the node must deliver files to the task before the node is settled. A
// task that has yet to take its first files will take the newest ones.
func (t *Task) awaited() bool {
	givenUp := !t.failing.IsZero() && time.Since(t.failing) > deliveryPatience
	loading := !t.unloaded.IsZero() && time.Since(t.unloaded) <= deliveryPatience
	if loading {
		return true
	}
	hasFirstFiles := t.adopted || t.given.svid != nil
	return hasFirstFiles && t.deliverable() && !givenUp
}

// wake signals news if there is any. The caller holds Keeper.mu.
func (t *Task) wake() {
	trouble := cmp.Or(t.problem(), t.companyTrouble)
	if !t.deliverable() && t.told == trouble {
		return
	}
	t.told = trouble
	chans.Notify(t.news)
}

// equal reports whether f and g are the same version. An SVID and a set of tokens never change, so
// their addresses identify them.
func (f files) equal(g files) bool {
	return f.svid == g.svid && bytes.Equal(f.bundle, g.bundle) && f.tokens == g.tokens && f.documents == g.documents
}

func (f files) contents() executor.IdentityFiles {
	return executor.IdentityFiles{SVID: f.svid.cert, Bundle: f.bundle, Key: f.svid.key.Clone(), Derive: keystore.Derive,
		Tokens: f.tokens.all(), KeySet: []byte(f.documents.keySet), Discovery: []byte(f.documents.discovery),
		Company: f.svid.company.file()}
}
