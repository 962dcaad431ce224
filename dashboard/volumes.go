package dashboard

import (
	"context"
	"fmt"
	"slices"

	"warden/api"
	"warden/dockerspec"
	"warden/dockerview"
)

// readVolumes reads the volumes. It must run after readServices.
func (r *reader) readVolumes(ctx context.Context, c changes) (err error) {
	if c.touch(api.Kind_KIND_VOLUME) || c.touch(api.Kind_KIND_NODE) || r.touchesUsers(c) {
		r.volumes, err = r.browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Claims: true})
	}
	return err
}

// touchesUsers reports whether the changes may affect which services use a volume. Such a change
// causes no event for the volume itself.
func (r *reader) touchesUsers(c changes) bool {
	if len(r.volumes) == 0 || c.touch(api.Kind_KIND_SERVICE) {
		return len(r.volumes) > 0
	}
	users := map[string]bool{}
	for _, l := range r.volumes {
		for _, name := range l.GetServices() {
			users[name] = true
		}
	}
	for _, s := range r.services {
		if s.GetSpec().GetTask().KeepsVolumes() {
			users[s.GetSpec().GetName()] = true
		}
	}
	for _, service := range c.tasks {
		if users[service] {
			return true
		}
	}
	return false
}

// volumeRows returns the volumes on the nodes, and those that services have lost.
func (s *scene) volumeRows() map[string]any {
	rows, ids := map[string]any{}, map[string]string{}
	for id, sv := range s.services {
		ids[sv.GetSpec().GetName()] = id
		for i, l := range sv.GetLostVolumes() {
			rows[fmt.Sprint(id, " ", i)] = volumeRow{Name: l.GetName(), Zone: l.GetZone(), State: "lost", Why: l.Text(),
				Services: []string{id}}
		}
	}
	for _, l := range s.volumes {
		v := l.GetObject().GetVolume()
		row := volumeRow{Name: v.GetName(), Node: v.GetNodeId(), Zone: v.GetZone(), Stack: v.GetLabels()[dockerspec.StackLabel],
			State: dockerview.VolumeStatus(l), Created: millis(v.GetMeta().GetCreatedNs())}
		for _, name := range l.GetServices() {
			if id := ids[name]; id != "" {
				row.Services = append(row.Services, id)
			}
		}
		slices.Sort(row.Services)
		rows[v.GetId()] = row
	}
	return rows
}
