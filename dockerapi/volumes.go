package dockerapi

import (
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/volume"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// volumeOf shows the volume of a line. Its name is NODE/NAME, and a label names its zone. A volume
// that was posted without a node comes back as it was posted, with the node and the zone in Status.
func volumeOf(line *api.Line) volume.Volume {
	v := line.GetObject().GetVolume()
	shown := volume.Volume{Name: nodeAndName(line), Driver: api.VolumeDriver, Scope: "local", Labels: volumeLabels(v),
		CreatedAt: dockerspec.FormatMeta(v.GetMeta()).CreatedAt.Format(time.RFC3339)}
	if v.GetNodeImplied() {
		shown.Name, shown.Status = v.Name, map[string]any{"Node": dockerspec.NodeName(line.GetHostname()), "Zone": v.Zone}
		if v.Labels[dockerspec.ZoneLabel] == "" {
			delete(shown.Labels, dockerspec.ZoneLabel)
		}
	}
	return shown
}

// nodeAndName returns NODE/NAME for the volume of a line.
func nodeAndName(line *api.Line) string {
	return dockerspec.NodeName(line.GetHostname()) + "/" + line.GetObject().GetVolume().GetName()
}

// volumeLabels returns the labels of a volume, and one for its zone.
func volumeLabels(v *api.Volume) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, v.GetLabels())
	labels[dockerspec.ZoneLabel] = v.GetZone()
	return labels
}

func listVolumes(r *request) error {
	wanted, err := r.filters("name", "label", "driver", "dangling", "node")
	if err != nil {
		return err
	}
	dangling, err := wanted.boolean("dangling")
	if err != nil {
		return err
	}
	named, err := patterns(wanted["name"])
	if err != nil {
		return err
	}
	lines, err := r.all(api.Kind_KIND_VOLUME)
	if err != nil {
		return err
	}
	list := volume.ListResponse{Volumes: []volume.Volume{}}
	for _, line := range lines {
		v, shown := line.GetObject().GetVolume(), volumeOf(line)
		if (named(nodeAndName(line)) || named(v.GetName())) && wanted.engineLabels("label", volumeLabels(v)) && wanted.equal("driver", shown.Driver) &&
			dangling(len(line.GetServices()) == 0) && wanted.node(v.GetNodeId(), line.GetHostname()) {
			list.Volumes = append(list.Volumes, shown)
		}
	}
	return r.reply(http.StatusOK, list)
}

// inspectVolume takes NODE/NAME, or a name that only one node has. It answers 404 for an ambiguous
// name, so that `docker inspect` goes on to other kinds of objects.
func inspectVolume(r *request) error {
	ref := r.id()
	if noun := r.swarmObject(ref); noun != "" {
		return dockerError(http.StatusNotFound, "get %s: no such volume; a %s has this name, so name the volume as NODE/NAME", warden.Clip(ref), noun)
	}
	zone, err := r.ownZone()
	if err != nil {
		return err
	}
	found, err := r.copiesOf(ref, zone, http.StatusNotFound)
	if err != nil {
		return err
	}
	return r.reply(http.StatusOK, volumeOf(found[0]))
}

// copiesOf returns the volume that ref names. A name without a node means the volume in zone, or
// else a volume in any other zone. If the volume in zone was created without a node, the result has
// all of that zone's copies, and the created copy comes first. In all other cases, several matches
// cause an error with the HTTP status in ambiguous.
func (r *request) copiesOf(ref, zone string, ambiguous int) ([]*api.Line, error) {
	lines, err := r.all(api.Kind_KIND_VOLUME)
	if err != nil {
		return nil, err
	}
	node, name, _ := strings.Cut(ref, "/")
	found := slices.DeleteFunc(lines, func(line *api.Line) bool {
		v := line.GetObject().GetVolume()
		return ref != v.GetName() && ref != v.GetId() && (name != v.GetName() || !strings.EqualFold(node, dockerspec.NodeName(line.GetHostname())))
	})
	inZone := func(line *api.Line) bool { return line.GetObject().GetVolume().GetZone() == zone }
	if name == "" && slices.ContainsFunc(found, inZone) {
		found = slices.DeleteFunc(found, func(line *api.Line) bool { return !inZone(line) })
		if i := slices.IndexFunc(found, func(line *api.Line) bool { return line.GetObject().GetVolume().GetNodeImplied() }); i >= 0 {
			found[0], found[i] = found[i], found[0]
			return found, nil
		}
	}
	switch len(found) {
	case 0:
		r.reportMisses(api.Kind_KIND_VOLUME, []string{ref})
		return nil, dockerError(http.StatusNotFound, "get %s: no such volume", warden.Clip(ref))
	case 1:
		return found, nil
	}
	return nil, dockerError(ambiguous, "get %s: %d nodes have such a volume; name one, such as %s", warden.Clip(ref), len(found), nodeAndName(found[0]))
}
