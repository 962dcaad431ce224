package daemon

import (
	"fmt"
	"testing"
	"time"

	"warden/api"
	"warden/clusterkeys"
)

// BenchmarkRotateDEK is the time from the order to a manager of 10,000 log entries that has nothing
// under an older DEK, as its leader sees it: key file, log and snapshots resealed, scan, key file.
//
// Limit: 20 MiB are read and written, with six fsyncs.
func BenchmarkRotateDEK(b *testing.B) {
	p := newPlace(b)
	p.start()
	must[*api.InitReply](b)(p.local.Init(b.Context(), &api.InitRequest{Advertise: p.cfg.Listen}))
	// a snapshot is taken at the same number of entries, and keeps as many behind it
	for i := range 10_000 {
		must[*api.ChangeReply](b)(p.ctl.UpdateNode(b.Context(), &api.UpdateNodeRequest{Reference: "h", LabelsAdd: map[string]string{"k": fmt.Sprint(i)}}))
	}
	dek := uint64(1)
	for b.Loop() {
		must[*api.ChangeReply](b)(p.ctl.RotateDEK(b.Context(), &api.RotateDEKRequest{}))
		dek++
		tick := time.NewTicker(5 * time.Millisecond)
		for {
			if s := p.state(); s.GetLockState() == clusterkeys.LockUnlocked && s.GetDekGeneration() == dek {
				break
			}
			<-tick.C
		}
		tick.Stop()
	}
}

// BenchmarkUnlock measures the time from the unlock key until a sole manager has committed a
// change. Its 500 tasks wait for nodes. e2e.BenchmarkUnlockAfterKill measures a killed manager that
// runs its tasks itself.
func BenchmarkUnlock(b *testing.B) {
	const tasks = 500
	p, key, _ := newAutolocked(b)
	p.start()
	if err := p.unlock(key); err != nil {
		b.Fatal(err)
	}
	must[*api.ChangeReply](b)(p.ctl.CreateService(b.Context(), &api.CreateServiceRequest{Spec: &api.ServiceSpec{Name: "s", Replicas: tasks, Task: &api.TaskSpec{Image: "host", Command: []string{"true"}}}}))
	await(b, "the tasks exist", func() bool {
		return len(must[*api.ListReply](b)(p.ctl.List(b.Context(), &api.ListRequest{Kind: api.Kind_KIND_TASK})).Objects) == tasks
	})
	for i := 0; b.Loop(); i++ {
		b.StopTimer()
		p.stop()
		p.start()
		b.StartTimer()
		if err := p.unlock(key); err != nil {
			b.Fatal(err)
		}
		must[*api.ChangeReply](b)(p.ctl.UpdateNode(b.Context(), &api.UpdateNodeRequest{Reference: "h", LabelsAdd: map[string]string{"k": fmt.Sprint(i)}}))
	}
}
