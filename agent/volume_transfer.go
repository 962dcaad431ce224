package agent

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	"warden"
	"warden/agent/internal/transfer"
	"warden/api"
	"warden/executor/mounts"
	"warden/taskspec"
)

const (
	transfersMax = 8 // volumes that a node copies at once
	// transferPatience is how long a transfer waits for the end of a task or of another transfer,
	// and for an entry of the charter.
	transferPatience = 10 * time.Second
)

// volumeFolders is an executor whose volumes are folders of the node.
type volumeFolders interface{ MountsNode() mounts.Node }

// TransferVolume sends or receives the data of a volume. The errors do not name the volume, because
// the manager adds the name.
func (s *session) TransferVolume(stream api.TransferStream) error {
	folders, able := s.a.cfg.Executor.(volumeFolders)
	if !able {
		return s.UnimplementedSessionServer.TransferVolume(stream)
	}
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	start, shared := cmp.Or(first.Start, &api.TransferStart{}), &sharedStream{TransferStream: stream}
	start.Live = start.Live && len(start.Recipients) > 0 && start.Replaced == nil
	log := api.ExecLog(s.a.cfg.Logger).With("volume", warden.Clip(start.Volume), "sends", len(start.Recipients) > 0,
		"subject", warden.Clip(start.Caller.GetKind()+":"+start.Caller.GetName()), "manager_id", s.manager)
	if r := start.Replaced; r != nil {
		log = log.With("replaced_at", warden.Clip(strings.Join(r.Times(), " ")), "discard", r.Discard)
	}
	t := &transfer.Transfer{Start: start, Log: s.a.cfg.Logger, Stream: shared, Node: folders.MountsNode(),
		Volume: taskspec.Mount{Source: start.Volume, Labels: start.Labels, Cluster: s.a.cfg.ClusterID, Zone: s.zone, Node: s.a.cfg.NodeID}}
	if err := s.admitTransfer(stream.Context(), t); err != nil {
		log.Warn("refused to transfer a volume", "error", err)
		return err
	}
	log.Info("began to transfer a volume")
	// The session must not wait for a slow disk when it ends, so the work has its own goroutine.
	ended := make(chan error, 1)
	go func() { // ends with the stream, once it has deleted its temporary data
		err := t.Run(stream.Context())
		t.Release()
		if warden.CodeOf(err) == warden.CodeUnauthentic {
			s.a.refuse(err, "manager_id", s.manager)
		}
		log.Info("ended the transfer of a volume", "error", err)
		ended <- err
	}()
	tick := time.NewTicker(warden.HeartbeatPeriod)
	defer tick.Stop()
	for {
		select {
		case err := <-ended:
			return err
		case <-stream.Context().Done():
			return stream.Context().Err()
		case <-tick.C:
			// The transfer notices a broken stream by itself.
			_ = shared.Send(&api.TransferOutput{})
		}
	}
}

// sharedStream is a stream on which several goroutines may send.
type sharedStream struct {
	api.TransferStream
	mu sync.Mutex // held during Send
}

// Send sends a message.
func (s *sharedStream) Send(out *api.TransferOutput) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.TransferStream.Send(out)
}

// admitTransfer checks the request, and reserves the volume. It sets t.Permit and t.Release.
func (s *session) admitTransfer(ctx context.Context, t *transfer.Transfer) (err error) {
	a, name := s.a, t.Start.Volume
	if err := cmp.Or(taskspec.CheckVolumeName(name), warden.CheckLabels("labels", t.Start.Labels)); err != nil {
		return err
	}
	if len(t.Start.Recipients) > warden.BackupRecipientsMax {
		return tooLarge("the number of recipients")
	}
	ctx, cancel := context.WithTimeout(ctx, transferPatience)
	defer cancel()
	if l := a.cfg.Guard; l != nil {
		t.Volume.Cluster = guardedCluster
		for {
			t.Permit, err = transfer.Allow(l.Charter(), l.Keys(), a.cfg.Describe().GetHostname(), t.Start, time.Now())
			// The charter's entry that allows the transfer may not have arrived yet.
			if err = cmp.Or(l.Trouble(), err); err == nil || !warden.Sleep(ctx, 100*time.Millisecond) {
				break
			}
		}
		if err != nil {
			a.refuse(err, "manager_id", s.manager)
			return err
		}
	}
	// These requests leave the volume's current data alone, so tasks keep running.
	if r := t.Start.Replaced; r.Lists() || r.GetDiscard() {
		a.mu.Lock()
		defer a.mu.Unlock()
		t.Release = func() {}
		return s.checkVolumeAccess(t.Start)
	}
	a.await(ctx, func() bool {
		if err = s.checkTransfer(t.Start); err == nil {
			if a.transfers == nil {
				a.transfers = map[string]*api.TransferStart{}
			}
			a.transfers[name] = t.Start
		}
		return warden.CodeOf(err) != warden.CodeInUse
	})
	t.Release = sync.OnceFunc(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.transfers, name)
		a.wake()
	})
	return err
}

// checkTransfer returns why the transfer cannot begin now. The caller holds Agent.mu.
func (s *session) checkTransfer(start *api.TransferStart) error {
	a := s.a
	if err := s.checkVolumeAccess(start); err != nil {
		return err
	}
	if err := a.checkUnused(start.Volume); err != nil && (!start.Live || a.transfers[start.Volume] != nil) {
		return err
	}
	if len(a.transfers) >= transfersMax {
		return warden.Errorf(warden.CodeLimited, "", "the node is copying %d volumes already; that is the limit", transfersMax)
	}
	return nil
}

// checkVolumeAccess returns why the caller may not reach the volumes. The caller holds Agent.mu.
func (s *session) checkVolumeAccess(start *api.TransferStart) error {
	if err := s.checkCaller(start.Caller); err != nil || s.a.cfg.Guard != nil {
		return err
	}
	return s.a.taskPolicy.CheckExec(s.zone)
}
