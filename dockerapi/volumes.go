package dockerapi

import (
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/moby/moby/api/types/volume"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// volumeOf shows the volume of a line, with the name NODE/NAME.
func volumeOf(line *api.Line) volume.Volume {
	v := line.GetObject().GetVolume()
	labels := map[string]string{}
	maps.Copy(labels, v.GetLabels())
	labels[dockerspec.ZoneLabel] = v.GetZone()
	return volume.Volume{Name: dockerspec.NodeName(line.GetHostname()) + "/" + v.GetName(), Driver: "local", Scope: "local", Labels: labels,
		CreatedAt: dockerspec.FormatMeta(v.GetMeta()).CreatedAt.Format(time.RFC3339)}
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
		if (named(shown.Name) || named(v.GetName())) && wanted.engineLabels("label", shown.Labels) && wanted.equal("driver", shown.Driver) &&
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
	lines, err := r.all(api.Kind_KIND_VOLUME)
	if err != nil {
		return err
	}
	var found []*api.Line
	for _, line := range lines {
		v := line.GetObject().GetVolume()
		if node, name, _ := strings.Cut(ref, "/"); ref == v.GetName() || ref == v.GetId() || name == v.GetName() && strings.EqualFold(node, dockerspec.NodeName(line.GetHostname())) {
			found = append(found, line)
		}
	}
	switch len(found) {
	case 0:
		r.reportMisses(api.Kind_KIND_VOLUME, []string{ref})
		return dockerError(http.StatusNotFound, "get %s: no such volume", warden.Clip(ref))
	case 1:
		return r.reply(http.StatusOK, volumeOf(found[0]))
	}
	return dockerError(http.StatusNotFound, "get %s: %d nodes have such a volume; name one, such as %s", warden.Clip(ref), len(found), volumeOf(found[0]).Name)
}
