package daemon

import (
	"testing"

	"warden"
	"warden/autolock"
	"warden/ca"
	"warden/test/swtpm"
)

// BenchmarkWorkerStart measures how long a worker's daemon takes to read its state directory and
// start its agent, with a clear key file and with one that swtpm opens.
func BenchmarkWorkerStart(b *testing.B) {
	for _, seal := range []string{SealOff, SealTPM} {
		b.Run(seal, func(b *testing.B) {
			p := newPlace(b)
			p.cfg.Seal, p.cfg.TPMDevice = seal, swtpm.New(b).Socket
			id := newPKI(b, warden.NewID()).node(b, warden.NewID(), ca.RoleWorker)
			id.HostKey = must[*autolock.HostKey](b)(p.cfg.newWorkerKey(b.Context()))
			p.becomeWorker(id)
			for b.Loop() {
				d := newDaemon(b.Context(), p.cfg)
				if err := d.load(); err != nil || d.node.now().state != StateRunning {
					b.Fatalf("load() = %v in the state %s, want a running node", err, d.node.now().state)
				}
				b.StopTimer()
				d.shutDown()
				b.StartTimer()
			}
		})
	}
}
