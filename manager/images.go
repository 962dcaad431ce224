package manager

import (
	"context"
	"hash/crc32"
	"time"

	"golang.org/x/sync/errgroup"

	"warden"
	"warden/api"
	"warden/control"
)

// imagesKept is how long an unused image stays on a node after its last task, in case somebody
// wants the service back.
const imagesKept = 7 * 24 * time.Hour

// tidyAtOnce is how many nodes are asked for their images at the same time.
const tidyAtOnce = 8

// tidyImages makes nodes remove unused images while this manager leads. Each node is visited once
// an hour, in a minute that is derived from its ID. A node with a short disk is visited every
// minute. Nodes without a session are skipped.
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
			if c, _ := m.leader.Claim(n.Id); c.Manager == "" || crc32.ChecksumIEEE([]byte(n.Id))%60 != minute && !lacksSpace(n) {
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

func lacksSpace(n *api.Node) bool { return len(n.GetDescription().GetShortDisks()) > 0 }

// tidyNode makes a node remove the images that have been unused for imagesKept, except for those
// that `wardenctl image prune` would keep. The images of a Docker Engine stay, because the engine
// does not record when they were used. A node with a short disk removes at once all that
// `wardenctl image prune` would remove.
func (m *Manager) tidyNode(ctx context.Context, n *api.Node, now time.Time) error {
	if lacksSpace(n) {
		_, err := m.images.NodeImages(ctx, n.Id, &api.ImagesRequest{Prune: true, Keep: control.NeededImages(m.store.View(), n)})
		if warden.CodeOf(err) == warden.CodeUnsupported { // The node runs no images.
			return nil
		}
		return err
	}
	has, err := m.images.NodeImages(ctx, n.Id, &api.ImagesRequest{})
	if err != nil {
		return err
	}
	before := now.Add(-imagesKept).UnixNano()
	keep, old := control.NeededImages(m.store.View(), n), false
	for _, i := range has.GetImages() {
		if i.GetInUse() || i.GetUsedNs() == 0 || i.GetUsedNs() > before {
			// Keep the image by its ID too, because some images have no name.
			keep = append(append(keep, "image@"+i.GetId()), i.GetNames()...)
		} else {
			old = true
		}
	}
	if old {
		_, err = m.images.NodeImages(ctx, n.Id, &api.ImagesRequest{Prune: true, Keep: keep})
	}
	return err
}
