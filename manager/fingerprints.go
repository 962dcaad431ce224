package manager

import (
	"context"
	"errors"
	"time"

	"warden/api"
	"warden/internal/keys/fingerprint/upkeep"
	"warden/store"
)

// keepFingerprints makes the fingerprints of stolen values that no eviction has made: after a
// change of the leader, an upgrade or a restore. It runs while this manager leads. It wakes every
// minute, and on a change of the cluster's record.
func (m *Manager) keepFingerprints(ctx context.Context) {
	w := m.store.Watch(api.Kind_KIND_CLUSTER)
	defer w.Close()
	for {
		err := upkeep.Run(ctx, m.store, store.System("fingerprints", m.cfg.NodeID))
		if err != nil && ctx.Err() == nil {
			m.logger.Warn("failed to make the fingerprints of stolen values", "error", err)
		}
		waiting, cancel := context.WithTimeout(ctx, time.Minute)
		_, err = w.Next(waiting)
		cancel()
		watchEnded := err != nil && !errors.Is(err, context.DeadlineExceeded)
		if ctx.Err() != nil || watchEnded {
			return
		}
	}
}
