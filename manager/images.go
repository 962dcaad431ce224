package manager

import (
	"context"
	"hash/crc32"
	"time"

	"golang.org/x/sync/errgroup"

	"warden/api"
	"warden/control"
)

// Images that nothing needs stay on their nodes for a while after their last task: somebody may want the service back.
const imagesKept = 7 * 24 * time.Hour

// tidyAtOnce is how many nodes are asked for their images at the same time.
const tidyAtOnce = 8

// tidyImages has nodes remove images while this manager leads. Each node has a minute of the hour. One that no manager reaches keeps what it has.
func (m *Manager) tidyImages(ctx context.Context) {
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		var minute uint32
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			minute = uint32(now.Unix() / 60 % 60)
		}
		var g errgroup.Group
		g.SetLimit(tidyAtOnce)
		for _, n := range m.store.View().Nodes() {
			if c, _ := m.leader.Claim(n.Id); c.Manager == "" || crc32.ChecksumIEEE([]byte(n.Id))%60 != minute {
				continue
			}
			g.Go(func() error {
				if err := m.tidyNode(ctx, n, time.Now()); err != nil && ctx.Err() == nil {
					m.logger.Info("could not look for unused images", "node_id", n.Id, "error", err)
				}
				return nil
			})
		}
		_ = g.Wait() // always nil
	}
}

// tidyNode has a node remove the images that were last used imagesKept before now, but those that `wardenctl image prune` keeps, too. A Docker Engine does not
// know when its images were used, and keeps them.
func (m *Manager) tidyNode(ctx context.Context, n *api.Node, now time.Time) error {
	has, err := m.images.NodeImages(ctx, n.Id, &api.ImagesRequest{})
	if err != nil {
		return err
	}
	before := now.Add(-imagesKept).UnixNano()
	keep, old := control.NeededImages(m.store.View(), n), false
	for _, i := range has.GetImages() {
		if i.GetInUse() || i.GetUsedNs() == 0 || i.GetUsedNs() > before {
			keep = append(append(keep, "image@"+i.GetId()), i.GetNames()...) // not each has a name
		} else {
			old = true
		}
	}
	if old {
		_, err = m.images.NodeImages(ctx, n.Id, &api.ImagesRequest{Prune: true, Keep: keep})
	}
	return err
}
