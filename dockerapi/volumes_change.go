package dockerapi

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/volume"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// projectLabel is the label by which Compose marks the objects of one project.
const projectLabel = "com.docker.compose.project"

// createVolume takes NODE/NAME, or a name for which it chooses a node of the request's zone. As on
// an engine, the answer is the existing volume if the zone has one of that name.
func createVolume(r *request) error {
	var posted volume.CreateRequest
	if err := r.decode(&posted); err != nil {
		return err
	}
	ref := cmp.Or(posted.Name, warden.NewID())
	op := "creating volume " + warden.Clip(ref)
	if err := checkPlainVolume(op, &posted); err != nil {
		return err
	}
	wanted := &api.CreateVolumeRequest{Name: ref, Labels: posted.Labels}
	if node, name, named := strings.Cut(ref, "/"); named {
		wanted.Node, wanted.Name = node, name
	} else {
		zone, err := r.ownZone()
		if err != nil {
			return err
		}
		zone = cmp.Or(posted.Labels[dockerspec.ZoneLabel], zone)
		if wanted.Node, err = r.nodeForVolume(ref, zone, posted.Labels[projectLabel]); err != nil {
			return warden.Wrap(op, err)
		}
		wanted.NodeImplied = true
	}
	reply, err := r.Control.CreateVolume(r.ctx, wanted)
	if err != nil {
		return err
	}
	found, err := r.copiesOf(reply.Id, "", http.StatusConflict)
	if err != nil {
		return err
	}
	return r.reply(http.StatusCreated, volumeOf(found[0]))
}

// checkPlainVolume refuses a volume that is not a plain folder of its node. A zone judges shares
// and paths in the spec of a task, so only a mount can name them.
func checkPlainVolume(op string, posted *volume.CreateRequest) error {
	var why string
	switch {
	case posted.Driver != "" && posted.Driver != api.VolumeDriver:
		why = "there is no volume driver " + strconv.Quote(warden.Clip(posted.Driver))
	case posted.ClusterVolumeSpec != nil:
		why = "there are no cluster volumes"
	case len(posted.DriverOpts) > 0:
		why = "Warden keeps driver options with a mount, and not with a volume"
	default:
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s", why),
		"give the options of the driver local (type, device and o) with `--mount dst=PATH,volume-opt=KEY=VALUE`, "+
			"or deploy a file that has driver_opts with `docker stack deploy`")
}

// nodeForVolume returns the ID of a node of the zone for a volume. A node that has the name already
// comes first. A container needs all its volumes on one node, so the next choice is the node of the
// project's oldest volume. The volumes without a project count as one project. A project's first
// volume goes to the node with the fewest volumes.
func (r *request) nodeForVolume(name, zone, project string) (string, error) {
	volumes, err := r.all(api.Kind_KIND_VOLUME)
	if err != nil {
		return "", err
	}
	nodes, err := r.all(api.Kind_KIND_NODE)
	if err != nil {
		return "", err
	}
	counts := map[string]int{} // of the nodes that take tasks
	for _, line := range nodes {
		n := line.GetObject().GetNode()
		if n.GetZone() == zone && n.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE && line.GetNode().GetLiveness() == api.Liveness_LIVENESS_READY {
			counts[n.GetId()] = 0
		}
	}
	var oldest *api.Volume
	for _, line := range volumes {
		v := line.GetObject().GetVolume()
		if v.GetZone() == zone && v.GetName() == name && v.GetMovedTo() == "" {
			return v.NodeId, nil
		}
		if _, takesTasks := counts[v.GetNodeId()]; !takesTasks {
			continue
		}
		counts[v.NodeId]++
		if v.NodeImplied && v.Labels[projectLabel] == project && (oldest == nil || v.Meta.GetCreatedNs() < oldest.Meta.GetCreatedNs()) {
			oldest = v
		}
	}
	if oldest != nil {
		return oldest.NodeId, nil
	}
	best := ""
	for id, count := range counts {
		if best == "" || cmp.Or(cmp.Compare(count, counts[best]), strings.Compare(id, best)) < 0 {
			best = id
		}
	}
	if best == "" {
		return "", warden.Hint(warden.Errorf(warden.CodeNoFit, "", "zone %s has no ready, active node that you can see", warden.Clip(zone)),
			"see `docker node ls`, or choose another zone with the label "+dockerspec.ZoneLabel+" or the header "+zoneHeader)
	}
	return best, nil
}

// removeVolume deletes a volume with its data. Docker's force only ignores a missing volume, so it
// never gives up the data of a node that does not answer.
func removeVolume(r *request) error {
	zone, err := r.ownZone()
	if err != nil {
		return err
	}
	copies, err := r.copiesOf(r.id(), zone, http.StatusConflict)
	if e, ok := errors.AsType[*exactError](err); ok && e.status == http.StatusNotFound && r.flag("force") {
		return r.reply(http.StatusNoContent, nil)
	} else if err != nil {
		return err
	}
	// Another team's project may have the same name as the caller's.
	if v := copies[0].GetObject().GetVolume(); v.Name == r.id() && v.Zone != zone {
		return dockerError(http.StatusConflict, "remove %s: the volume is in zone %s, and the request is for zone %s; "+
			"name the volume as %s, or set the header %s", v.Name, v.Zone, zone, nodeAndName(copies[0]), zoneHeader)
	}
	users, err := r.volumeUsers(copies)
	if err != nil {
		return err
	}
	if len(users) > 0 {
		return dockerError(http.StatusConflict, "remove %s: volume is in use - [%s]", warden.Clip(r.id()), warden.Clip(strings.Join(users, ", ")))
	}
	// The posted copy goes last, so that the same request can go on after a failure.
	for _, line := range slices.Backward(copies) {
		v := line.GetObject().GetVolume()
		_, err := r.Control.RemoveVolume(r.ctx, &api.RemoveVolumeRequest{Reference: v.Name, Node: v.NodeId})
		if err = api.FromError(err); warden.CodeOf(err) == warden.CodeInUse {
			return dockerError(http.StatusConflict, "%s", withHint(err))
		} else if unlessGone(err) != nil {
			return err
		}
	}
	return r.reply(http.StatusNoContent, nil)
}

// volumeUsers names the services that use one of the copies of a volume, and the containers of its
// zone that mount its name. As on an engine, a stopped container keeps its volumes.
func (r *request) volumeUsers(copies []*api.Line) (users []string, err error) {
	for _, line := range copies {
		users = append(users, line.GetServices()...)
	}
	v := copies[0].GetObject().GetVolume()
	services, err := r.all(api.Kind_KIND_SERVICE)
	for _, line := range services {
		spec := line.GetObject().GetService().GetSpec()
		next := &api.Task{ServiceName: spec.GetName(), Slot: 1, Spec: spec.GetTask()}
		if spec.GetRun() != nil && spec.Task.GetZone() == v.Zone && next.HasVolume(v.Name) {
			users = append(users, spec.Name)
		}
	}
	slices.Sort(users)
	return slices.Compact(users), err
}
