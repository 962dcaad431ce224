package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

const someRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

// A refusal comes before any task is stopped or any node is asked.
func TestVolumeTransferRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, old, down := worker("w1"), worker("old"), worker("down")
		w1.Description, old.Description = &api.NodeDescription{ApplyVersion: warden.OldestVersion},
			&api.NodeDescription{ApplyVersion: warden.OldestVersion - 1}
		on := func(n *api.Node) *api.Volume {
			return &api.Volume{Id: store.VolumeID(n.Id, "data"), NodeId: n.Id, Name: "data"}
		}
		w := newWorld(t, w1, old, down, on(w1), on(old), on(down))
		w.cluster.liveness[w1.Id], w.cluster.liveness[down.Id] = api.Liveness_LIVENESS_READY, api.Liveness_LIVENESS_DOWN
		w.config.OpenTransfer = func(context.Context, *api.TransferStart) (*api.TransferCall, error) {
			return nil, warden.Errorf(warden.CodeInternal, "", "a node was asked")
		}
		s, before := control.New(w.config).As(root), w.store.View().Index()
		for _, c := range []struct {
			node, to, recipient string
			code                warden.Code
			text                string
		}{
			{"old", "", someRecipient, warden.CodeUnsupported, "upgrade Warden on that node"},
			{"w1", "old", "", warden.CodeUnsupported, "upgrade Warden on that node"},
			{"old", "w1", "", warden.CodeUnsupported, "upgrade Warden on that node"},
			{"down", "", someRecipient, warden.CodeUnavailable, "node down does not answer"},
			{"", "", someRecipient, warden.CodeAmbiguous, "--node"},
			{"w1", "", "age1", warden.CodeInvalid, ""},
			{"w1", "w1", "", warden.CodeInvalid, "are the same"},
		} {
			call := s.BackUpVolume
			if c.to != "" {
				call = s.MoveVolumes
			}
			r := &api.VolumeTransferRequest{References: []string{"data"}, Node: c.node, To: c.to, Recipients: []string{c.recipient}}
			err := call(r, &stream[api.TransferOutput]{ctx: t.Context(), send: func(*api.TransferOutput) error { return nil }})
			wantError(t, r.String(), api.FromError(err), c.code, c.text)
		}
		if after := w.store.View().Index(); after != before {
			t.Errorf("the refusals have moved the index from %d to %d", before, after)
		}
	})
}

// nodeCall is a node's end of a transfer that succeeds.
type nodeCall struct {
	grpc.ClientStream
	ctx context.Context
	out chan *api.TransferOutput
}

func (c *nodeCall) Send(in *api.TransferInput) error {
	for step, due := range []bool{api.VolumeReceipt_READY: in.Start != nil, api.VolumeReceipt_SENT: len(in.Start.GetRecipients()) > 0,
		api.VolumeReceipt_STORED: in.End} {
		if due {
			c.out <- &api.TransferOutput{Receipt: &api.VolumeReceipt{Step: api.VolumeReceipt_Step(step)}}
		}
	}
	return nil
}

func (c *nodeCall) Recv() (*api.TransferOutput, error) {
	select {
	case out := <-c.out:
		return out, nil
	case <-c.ctx.Done():
		return nil, c.ctx.Err()
	}
}

// copying returns a world whose nodes are ready. They accept a transfer unless the world's function
// ask returns an error.
func copying(t *testing.T, records ...store.Record) *copyWorld {
	w := &copyWorld{world: newWorld(t, records...), t: t, ask: func(*api.TransferStart) error { return nil }}
	for _, n := range w.store.View().Nodes() {
		w.cluster.liveness[n.Id] = api.Liveness_LIVENESS_READY
	}
	w.cluster.remove = func(nodeID, name string) error {
		w.deleted = append(w.deleted, w.store.View().Node(nodeID).GetHostname()+"/"+name)
		return nil
	}
	w.config.OpenTransfer = func(ctx context.Context, start *api.TransferStart) (*api.TransferCall, error) {
		if err := w.ask(start); err != nil {
			return nil, err
		}
		return api.OpenTransfer(ctx, start,
			func(ctx context.Context, _ ...grpc.CallOption) (grpc.BidiStreamingClient[api.TransferInput, api.TransferOutput], error) {
				return &nodeCall{ctx: ctx, out: make(chan *api.TransferOutput, 2)}, nil
			})
	}
	w.Server = control.New(w.config)
	return w
}

type copyWorld struct {
	*world
	t       *testing.T
	ask     func(*api.TransferStart) error
	deleted []string // as HOST/VOLUME
}

func (w *copyWorld) output() *stream[api.TransferOutput] {
	return &stream[api.TransferOutput]{ctx: w.t.Context(), send: func(*api.TransferOutput) error { return nil }}
}

func TestNoTaskStopsOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, db := worker("w1"), storetest.Mount(storetest.Service("db", "default"), "data")
		w1.Description.ShortDisks = []*api.ShortDisk{{Path: "/var/lib/warden", SizeBytes: 1 << 30}}
		w := copying(t, w1, db, storetest.Placed(storetest.Task(db, 1), w1.Id), volumeOn(w1, "data", "db", 1))
		r := &api.VolumeTransferRequest{References: []string{"data"}, Recipients: []string{someRecipient}}
		wantError(t, "a backup", api.FromError(w.As(root).BackUpVolume(r, w.output())), warden.CodeNoFit, "could not start again", "--live")
		r.Live = true
		if err := w.As(root).BackUpVolume(r, w.output()); err != nil {
			t.Errorf("a live backup = %v", err)
		}
	})
}

func (w *copyWorld) move(to string, volumes ...string) error {
	return api.FromError(w.As(root).MoveVolumes(&api.VolumeTransferRequest{References: volumes, To: to}, w.output()))
}

func (w *copyWorld) removeNode(name string) {
	do[*api.RemoveNodeReply](w.t, w.Server, "RemoveNode", &api.RemoveNodeRequest{Reference: name, Force: true})
}

// withGroup returns a world in which w1 has the volumes data and logs of one slot.
func withGroup(t *testing.T) *copyWorld {
	w1, db := worker("w1"), storetest.Mount(storetest.Service("db", "default"), "data")
	db.Spec.Task.Mounts = append(db.Spec.Task.Mounts, &api.Mount{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "logs", Target: "/logs"})
	return copying(t, w1, worker("w2"), db, volumeOn(w1, "data", "db", 1), volumeOn(w1, "logs", "db", 1))
}

// A script may move a volume as soon as `swarm join` has ended.
func TestAMoveWaitsForTheDescriptionOfANewNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, joined := worker("w1"), worker("joined")
		joined.Description = nil
		w := copying(t, w1, joined, &api.Volume{Id: store.VolumeID(w1.Id, "data"), NodeId: w1.Id, Name: "data", Zone: w1.Zone})
		moved := make(chan error)
		go func() { moved <- w.move("joined", "data") }()
		time.Sleep(time.Second)
		described := describe(joined.Id, "joined")
		described.GetDescribeNode().Description.ApplyVersion = warden.OldestVersion - 1
		storetest.Propose(t, w.store, described)
		// Only the description shows that this node is too old.
		wantError(t, "the move", <-moved, warden.CodeUnsupported, "upgrade Warden on that node")
	})
}

func TestStatusSaysWhoCopiesAVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withGroup(t)
		w.ask = func(*api.TransferStart) error {
			w.wantStatus("a backup of volume data is under way on node w1, by root (uid 0) since", "by 0")
			return warden.Errorf(warden.CodeUnavailable, "", "the node was asked")
		}
		r := &api.VolumeTransferRequest{References: []string{"data"}, Recipients: []string{someRecipient}}
		wantError(t, "the backup", api.FromError(w.As(root).BackUpVolume(r, w.output())), warden.CodeUnavailable, "the node was asked")
	})
}

func TestOldNodeIsRemovedDuringAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := withGroup(t)
		w.ask = func(start *api.TransferStart) error {
			if start.Volume == "data" && len(start.Recipients) > 0 {
				w.removeNode("w1")
			}
			return nil
		}
		wantError(t, "the move", w.move("w2", "data", "logs"), warden.CodeConflict, "node w1 was removed")
		if len(w.deleted) > 0 {
			t.Errorf("the move has deleted %v, which is the last copy", w.deleted)
		}
	})
}

func TestFailedMoveDeletesWhatItHasStored(t *testing.T) {
	for _, c := range []struct {
		name    string
		removed bool
		want    []string
	}{{"the old node stays", false, []string{"w2/data"}}, {"the old node is removed", true, nil}} {
		synctest.Test(t, func(t *testing.T) {
			w := withGroup(t)
			w.ask = func(start *api.TransferStart) error {
				if start.Volume == "data" {
					return nil
				} else if c.removed {
					w.removeNode("w1")
				}
				return warden.Errorf(warden.CodeTooLarge, "", "the disk is full")
			}
			wantError(t, c.name, w.move("w2", "data", "logs"), warden.CodeTooLarge, "nothing has moved")
			if !slices.Equal(w.deleted, c.want) {
				t.Errorf("%s: the move has deleted %v, want %v", c.name, w.deleted, c.want)
			}
		})
	}
}

// restoreStream asks for a restore, and has no archive.
type restoreStream struct {
	*stream[api.TransferOutput]
	start *api.VolumeTransferRequest
}

func (s restoreStream) Recv() (*api.RestoreVolumeInput, error) {
	return &api.RestoreVolumeInput{Start: s.start}, nil
}

func (w *copyWorld) wantStatus(want, unwanted string) {
	w.t.Helper()
	if got := do[*api.StatusReply](w.t, w.Server, "Status", &api.StatusRequest{}).String(); !strings.Contains(got, want) ||
		strings.Contains(got, unwanted) {
		w.t.Errorf("Status = %s, want %q and not %q", got, want, unwanted)
	}
}

func TestLastCopyOfAMovedVolumeStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w1, w3, db := worker("w1"), worker("w3"), storetest.Mount(storetest.Service("db", "default"), "data")
		w := copying(t, w1, worker("w2"), w3, db, volumeOn(w1, "data", "db", 1))
		record := w.cluster.remove
		w.cluster.remove = func(nodeID, name string) error {
			if nodeID == w1.Id {
				return warden.Errorf(warden.CodeUnavailable, "", "the node is away")
			}
			return nil
		}
		for _, to := range []string{"w2", "w3"} {
			if err := w.move(to, "data"); err != nil {
				t.Fatal(err)
			}
			w.wantStatus("volume rm --node w1 data", "last copy")
		}
		w.cluster.remove = record
		w.ask = func(*api.TransferStart) error { return warden.Errorf(warden.CodeCorrupt, "", "the archive is damaged") }
		confirm := &api.CreateVolumeRequest{Name: "data", Node: "w1", Claimed: true}
		_, err := call(t.Context(), w.Server, "CreateVolume", confirm)
		wantError(t, "confirming an outdated copy", err, warden.CodeInUse, "moved to node w3")

		for _, lose := range []func(){func() { w.cluster.liveness[w3.Id] = api.Liveness_LIVENESS_DOWN }, func() { w.removeNode("w3") }} {
			lose()
			w.wantStatus("volume confirm --node w1 data", "volume rm")
			err := w.As(root).RestoreVolume(restoreStream{w.output(), &api.VolumeTransferRequest{References: []string{"data"}, Node: "w1"}})
			wantError(t, "restoring onto the last copy", api.FromError(err), warden.CodeExists, "last copy")
		}
		do[*api.ChangeReply](t, w.Server, "CreateVolume", confirm)
		v := w.store.View()
		if o, lost := v.Volume(w1.Id, "data"), v.Service(db.Id).LostVolumes; len(w.deleted) > 0 || o.Removing || o.MovedTo != "" ||
			o.ServiceName != "db" || len(lost) != 1 || lost[0].NodeId != w1.Id {
			t.Errorf("deleted = %v, volume = %v, losses = %v; want the copy on w1 back for db", w.deleted, o, lost)
		}
	})
}

// The cluster is restored from a backup that is older than the move of a volume from w1 to w2.
func TestWayBackToAMovedVolume(t *testing.T) {
	w1, w2 := worker("w1"), claiming("w2", &api.ClaimedVolume{Name: "data"})
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	db.Spec.Replicas = 0
	db.LostVolumes = []*api.LostVolume{{Slot: 1, Name: "data", Source: "data", NodeId: w1.Id, Hostname: "w1", Zone: "default",
		Cause: api.LossCause_LOSS_CAUSE_MISSING}}
	w := copying(t, w1, w2, db, volumeOn(w1, "data", "db", 1))
	w.wantStatus("claims to have volumes", "volume rm")

	w = copying(t, &api.Cluster{Restore: &api.Restore{}}, w1, w2, db, volumeOn(w1, "data", "db", 1))
	w.wantStatus("`wardenctl volume rm --force --node w1 data`, which deletes what is there. "+
		"Then run `wardenctl volume confirm --node w2 --for db.1 data`", "SERVICE")
	do[*api.ChangeReply](t, w.Server, "RemoveVolume", &api.RemoveVolumeRequest{Reference: "data", Node: "w1", Force: true})
	do[*api.ChangeReply](t, w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: "w2", Claimed: true, Owner: "db.1"})
	waits := &api.Zone{WaitForLostVolumes: true}
	if why := w.store.View().Service(db.Id).VolumeWait(waits, storetest.Task(db, 1), "data", w2.Id); why != "" {
		t.Errorf("the task does not start on w2: %s", why)
	}
}
