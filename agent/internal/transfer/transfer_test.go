package transfer_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"filippo.io/age"
	"golang.org/x/sys/unix"

	"warden"
	"warden/agent/internal/transfer"
	"warden/api"
	"warden/executor/mounts"
	"warden/guard"
	"warden/taskspec"
	"warden/test/agetest"
	"warden/test/guardtest"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantCode(t *testing.T, what string, err error, code warden.Code) {
	t.Helper()
	if warden.CodeOf(err) != code {
		t.Errorf("%s = %v, want the code %q", what, err, code)
	}
}

var (
	volume = taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: "/data", Cluster: "c", Zone: "pci"}
	nonce  = make([]byte, guard.NonceBytes)
)

// host is a node, and the test is its manager.
type host struct {
	t    *testing.T
	name string
	node mounts.Node
	zone *guardtest.Zone // nil unless the node is guarded
}

func newHost(t *testing.T, name string, zone *guardtest.Zone) *host {
	if os.Geteuid() != 0 {
		t.Skip("volumes need root")
	}
	return &host{t, name, mounts.Node{Volumes: filepath.Join(t.TempDir(), "volumes")}, zone}
}

func (h *host) rows() string { return filepath.Join(h.node.Volumes, "data/data/rows") }

// write acts as a task that writes to the volume.
func (h *host) write(text string) {
	sources, err := h.node.Open(h.t.Context(), []taskspec.Mount{volume}, "")
	must(h.t, err, sources.Filled(), os.WriteFile(h.rows(), []byte(text), 0o600))
	sources.Close()
}

// want checks the volume's data, and that nothing but replaced data is left. An empty text means no
// volume.
func (h *host) want(text string) {
	h.t.Helper()
	got, _ := os.ReadFile(h.rows())
	left, _ := os.ReadDir(h.node.Volumes)
	left = slices.DeleteFunc(left, func(e os.DirEntry) bool { return e.Name() == ".replaced" })
	if string(got) != text || len(left) != min(1, len(text)) {
		h.t.Errorf("host %s has the data %.20q in the folders %v, want %.20q", h.name, got, left, text)
	}
}

// call is a stream whose input is computed from the node's first answer.
type call struct {
	input   func(ready *api.TransferOutput) []*api.TransferInput
	pending []*api.TransferInput
	ready   *api.TransferOutput
	last    *api.TransferOutput
	data    []byte
}

func (c *call) Send(out *api.TransferOutput) error {
	if c.ready == nil && c.input != nil {
		c.pending = c.input(out)
	}
	if c.last, c.data = out, append(c.data, out.Data...); c.ready == nil {
		c.ready = out
	}
	return nil
}

func (c *call) Recv() (*api.TransferInput, error) {
	if len(c.pending) == 0 {
		return nil, io.EOF
	}
	in := c.pending[0]
	c.pending = c.pending[1:]
	return in, nil
}

func (h *host) run(start *api.TransferStart, input func(*api.TransferOutput) []*api.TransferInput) (c *call, err error) {
	start.Volume, start.Nonce, c = "data", nonce, &call{input: input}
	t := &transfer.Transfer{Start: start, Stream: c, Node: h.node, Volume: volume, Release: func() {}, Log: quiet}
	if h.zone != nil {
		if t.Permit, err = transfer.Allow(h.zone.Charter, h.zone.Keys, h.name, start, time.Now()); err != nil {
			return c, err
		}
	}
	return c, t.Run(h.t.Context())
}

var operator, _ = agetest.ClassicKey()

func (h *host) backUp() ([]byte, error) {
	c, err := h.run(&api.TransferStart{Recipients: []string{operator.Recipient().String()}}, nil)
	return c.data, err
}

func encrypt(t *testing.T, recipient string, plain []byte) []byte {
	to, err := age.ParseHybridRecipient(recipient)
	must(t, err)
	r, err := age.EncryptReader(bytes.NewReader(plain), to)
	must(t, err)
	sealed, err := io.ReadAll(r)
	must(t, err)
	return sealed
}

func (h *host) restore(file []byte, end bool) error {
	header, err := age.ExtractHeader(bytes.NewReader(file))
	must(h.t, err)
	key, err := age.DecryptHeader(header, operator)
	must(h.t, err)
	_, err = h.run(&api.TransferStart{Replace: true, ArchiveBytes: int64(len(file))}, func(ready *api.TransferOutput) []*api.TransferInput {
		return []*api.TransferInput{{Key: encrypt(h.t, ready.Receipt.Recipient, key)}, {Data: file, End: end}}
	})
	return err
}

// offerOf returns the request that has a node send to the receiver that is ready.
func offerOf(ready *api.TransferOutput) *api.TransferStart {
	return &api.TransferStart{Recipients: []string{ready.Receipt.Recipient}, Offer: ready.Statement}
}

func (h *host) moveTo(to *host) (sent *call, err error) {
	_, failed := to.run(&api.TransferStart{Replace: to.zone != nil}, func(ready *api.TransferOutput) []*api.TransferInput {
		if sent, err = h.run(offerOf(ready), nil); err != nil {
			return nil
		}
		return []*api.TransferInput{{Data: sent.data, End: true, Statement: sent.last.Statement}}
	})
	if err != nil {
		return sent, err
	}
	return sent, failed
}

func TestFailedRestoreKeepsTheOldData(t *testing.T) {
	a, b := newHost(t, "a", nil), newHost(t, "b", nil)
	big := string(bytes.Repeat([]byte(rand.Text()), 40_000))
	a.write(big)
	file, err := a.backUp()
	must(t, err, os.Mkdir(b.node.Volumes, 0o700), unix.Mount("test", b.node.Volumes, "tmpfs", 0, "mode=0700,size=512k"))
	defer unix.Unmount(b.node.Volumes, unix.MNT_DETACH)
	b.write("old")
	wantCode(t, "restore(onto a full disk)", b.restore(file, true), warden.CodeTooLarge)
	b.want("old")

	a.write("old")
	forged := slices.Clone(file)
	forged[len(forged)-1]++
	wantCode(t, "restore(a changed file)", a.restore(forged, true), warden.CodeCorrupt)
	wantCode(t, "restore(a cut file)", a.restore(file[:len(file)-1], true), warden.CodeCorrupt)
	wantCode(t, "restore(half a file)", a.restore(file[:len(file)/2], true), warden.CodeCorrupt)
	wantCode(t, "restore(without the end of the call)", a.restore(file, false), warden.CodeUnavailable)
	a.want("old")
	must(t, a.restore(file, true))
	a.want(big)
}

func TestMoveReplacesOnlyAnUnusedCopy(t *testing.T) {
	a, b := newHost(t, "a", nil), newHost(t, "b", nil)
	for _, text := range []string{"the move is interrupted before its commit", "the move is repeated"} {
		a.write(text)
		_, err := a.moveTo(b)
		must(t, err)
		b.want(text)
	}
	b.write("a task has had the volume")
	_, err := a.moveTo(b)
	wantCode(t, "move(onto used data)", err, warden.CodeExists)
	b.want("a task has had the volume")
}

func TestDataOfAnotherZoneStays(t *testing.T) {
	a := newHost(t, "a", nil)
	a.write("old")
	file, err := a.backUp()
	a.write("of the other zone")
	must(t, err, os.WriteFile(filepath.Join(a.node.Volumes, "data/zone"), []byte("c/other"), 0o600))
	_, err = a.backUp()
	wantCode(t, "backUp()", err, warden.CodeInvalid)
	wantCode(t, "restore()", a.restore(file, true), warden.CodeInvalid)
	a.want("of the other zone")
}

func allow(z *guardtest.Zone, line *api.VolumeLine, valid time.Duration) {
	if line.Volume = "data"; line.To != "" {
		line.ExpiresNs = time.Now().Add(valid).UnixNano()
	}
	z.Sign(func(d *guard.Draft) { d.AddVolume(line) })
}

func TestGuardedBackupAndRestore(t *testing.T) {
	z := guardtest.New(t, "pci")
	a, b := newHost(t, "a", z), newHost(t, "b", z)
	a.write("monday")
	_, err := a.backUp()
	wantCode(t, "backUp(unsigned)", err, warden.CodeDenied)
	allow(z, &api.VolumeLine{Recipients: []string{operator.Recipient().String()}}, 0)
	manager, _ := agetest.ClassicKey()
	_, err = a.run(&api.TransferStart{Recipients: []string{operator.Recipient().String(), manager.Recipient().String()}}, nil)
	wantCode(t, "backUp(to a further recipient)", err, warden.CodeDenied)
	monday, err := a.backUp()
	a.write("tuesday")
	tuesday, failed := a.backUp()
	must(t, err, failed)

	a.write("now")
	wantCode(t, "restore(unsigned)", a.restore(monday, true), warden.CodeDenied)
	allow(z, &api.VolumeLine{To: "a", Archive: guard.Sum(monday).Bytes()}, -time.Second)
	wantCode(t, "restore(too late)", a.restore(monday, true), warden.CodeExpired)
	allow(z, &api.VolumeLine{To: "a", Archive: guard.Sum(monday).Bytes()}, time.Hour)
	allow(z, &api.VolumeLine{To: "a", Archive: guard.Sum(tuesday).Bytes()}, time.Hour)
	wantCode(t, "restore(the file of a replaced line)", a.restore(monday, true), warden.CodeUnauthentic)
	wantCode(t, "restore(on another host)", b.restore(tuesday, true), warden.CodeDenied)
	a.want("now")
	must(t, a.restore(tuesday, true))
	a.want("tuesday")
	a.write("wednesday")
	wantCode(t, "restore(again)", a.restore(tuesday, true), warden.CodeUsedUp)
	a.want("wednesday")
}

// In a guarded zone, a volume moves only between the hosts that were signed, and only once. A
// manager can neither have the data encrypted to its own key nor substitute other data.
func TestGuardedMove(t *testing.T) {
	z := guardtest.New(t, "pci")
	a, b, c := newHost(t, "a", z), newHost(t, "b", z), newHost(t, "c", z)
	a.write("old")
	c.write("of c")
	_, err := a.moveTo(b)
	wantCode(t, "move(unsigned)", err, warden.CodeDenied)
	allow(z, &api.VolumeLine{From: "a", To: "b"}, time.Hour)
	allow(z, &api.VolumeLine{From: "a", To: "c"}, time.Hour)
	_, err = c.moveTo(b)
	wantCode(t, "move(from another host)", err, warden.CodeDenied)
	_, err = a.moveTo(c)
	wantCode(t, "move(onto used data)", err, warden.CodeExists)

	// The manager asks the sender to encrypt to the manager's key.
	manager, _ := age.GenerateHybridIdentity()
	waiting, _ := b.run(&api.TransferStart{}, nil)
	start := offerOf(waiting.ready)
	start.Recipients = []string{manager.Recipient().String()}
	_, err = a.run(start, nil)
	wantCode(t, "send(to the manager's key)", err, warden.CodeDenied)
	start.Offer, err = guardtest.New(t, "pci").Keys.Attest(&api.NodeStatement{Nonce: nonce, Zone: "pci", Hostname: "b",
		Receipt: &api.VolumeReceipt{
			Step: api.VolumeReceipt_READY, Recipient: start.Recipients[0], Line: waiting.ready.Receipt.Line}})
	must(t, err)
	_, err = a.run(start, nil)
	wantCode(t, "send(to a forged offer)", err, warden.CodeUnauthentic)

	// The manager gives the receiver its own data, or the data of an earlier attempt.
	earlier, err := a.run(offerOf(waiting.ready), nil)
	plain := newHost(t, "manager", nil)
	plain.write("forged")
	must(t, err)
	for what, statementOf := range map[string]func(ready *api.TransferOutput) *api.SignedStatement{
		"no statement":         func(*api.TransferOutput) *api.SignedStatement { return nil },
		"an earlier statement": func(*api.TransferOutput) *api.SignedStatement { return earlier.last.Statement },
		"the real statement": func(ready *api.TransferOutput) *api.SignedStatement {
			sent, _ := a.run(offerOf(ready), nil)
			return sent.last.Statement
		},
	} {
		_, err = b.run(&api.TransferStart{}, func(ready *api.TransferOutput) []*api.TransferInput {
			forged, _ := plain.run(offerOf(ready), nil)
			return []*api.TransferInput{{Data: forged.data, End: true, Statement: statementOf(ready)}}
		})
		wantCode(t, "receive(forged data with "+what+")", err, warden.CodeUnauthentic)
	}
	_, err = b.run(&api.TransferStart{}, func(*api.TransferOutput) []*api.TransferInput {
		return []*api.TransferInput{{Data: earlier.data, End: true, Statement: earlier.last.Statement}}
	})
	wantCode(t, "receive(an earlier archive)", err, warden.CodeCorrupt)
	b.want("")

	a.write("new")
	_, err = a.moveTo(b)
	must(t, err)
	a.write("outdated")
	_, err = a.moveTo(b)
	wantCode(t, "move(again)", err, warden.CodeUsedUp)
	b.want("new")
}

// No task has had the data since it was moved or restored, and yet it may be the only copy.
func TestMoveKeepsTheDataOfAFinishedMove(t *testing.T) {
	for _, z := range []*guardtest.Zone{nil, guardtest.New(t, "pci")} {
		a, b, c := newHost(t, "a", z), newHost(t, "b", z), newHost(t, "c", z)
		move := func(from *host) error {
			if z != nil {
				allow(z, &api.VolumeLine{From: from.name, To: "b"}, time.Hour)
			}
			_, err := from.moveTo(b)
			return err
		}
		a.write("interrupted")
		must(t, move(a))
		a.write("real")
		must(t, move(a))
		c.write("of c")
		wantCode(t, "move(from another host)", move(c), warden.CodeExists)
		must(t, os.RemoveAll(filepath.Join(a.node.Volumes, "data")))
		a.write("a new volume")
		wantCode(t, "move(a new volume of the old host)", move(a), warden.CodeExists)
		b.want("real")
	}
	a, b := newHost(t, "a", nil), newHost(t, "b", nil)
	a.write("restored")
	file, err := a.backUp()
	must(t, err, b.restore(file, true))
	a.write("other")
	_, err = a.moveTo(b)
	wantCode(t, "move(onto restored data)", err, warden.CodeExists)
	b.want("restored")
}

func TestGuardedMoveReplacesTheEmptyVolumeOfAReader(t *testing.T) {
	z := guardtest.New(t, "pci")
	a, b, reader := newHost(t, "a", z), newHost(t, "b", z), volume
	a.write("rows")
	allow(z, &api.VolumeLine{From: "a", To: "b"}, time.Hour)
	reader.ReadOnly = true
	sources, err := b.node.Open(t.Context(), []taskspec.Mount{reader}, "")
	must(t, err, sources.Filled(), os.WriteFile(b.rows(), []byte("put there by hand"), 0o600))
	sources.Close()
	_, err = a.moveTo(b)
	wantCode(t, "move(onto files)", err, warden.CodeExists)
	must(t, os.Remove(b.rows()))
	_, err = a.moveTo(b)
	must(t, err)
	b.want("rows")
}
