package state

import (
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// ruleNextImage checks a new request to pull the image of a task's successor on the task's node. It
// gives the request its registry login, and records the exposure of that login to the node
// (invariant I6). The node must be one on which the successor could be placed.
func ruleNextImage(x *tx, old, next *api.Task) error {
	asked := next.GetNextImage()
	if asked == nil || proto.Equal(asked, old.GetNextImage()) {
		return nil
	}
	service, node := x.service(old.GetServiceId()), x.node(old.GetNodeId())
	spec, update := service.GetSpec().GetTask(), service.GetUpdateStatus()

	runs := old.GetStatus().GetState() == api.TaskState_TASK_RUNNING && next.GetDesiredState() == api.TaskState_TASK_RUNNING
	isWanted := update.GetState().Ongoing() && update.GetIndex() == asked.GetUpdateIndex() && spec.GetImage() == asked.GetImage()
	isMember := node != nil && x.find(api.Kind_KIND_TOMBSTONE, node.GetId()) == nil
	takesTasks := node.GetAvailability() == api.Availability_AVAILABILITY_ACTIVE && node.GetNextZone() == ""
	knowsPulls := node.GetDescription().GetApplyVersion() >= warden.PullVersion
	switch {
	case !runs:
		return warden.Errorf(warden.CodeConflict, "", "only the node of a running task can pull the next image")
	case !isWanted:
		return warden.Errorf(warden.CodeConflict, "", "no update of the service needs the image %s", warden.Clip(asked.GetImage()))
	case !isMember || !takesTasks || !knowsPulls:
		return warden.Errorf(warden.CodeNoFit, "", "the task's node cannot pull the image for the task's successor")
	case node.GetZone() != spec.GetZone():
		return warden.Errorf(warden.CodeWrongZone, "", "node %s is in zone %s, the next task is for zone %s",
			node.GetHostname(), node.GetZone(), spec.GetZone())
	}
	if err := taskPolicy(x, node.GetZone()).CheckFor(service.GetSpec().GetName(), x.version(), spec, nil); err != nil {
		return err
	}
	login := loginForImage(x, asked.GetImage(), node.GetZone())
	next.NextImage = &api.NextImage{Image: asked.GetImage(), UpdateIndex: asked.GetUpdateIndex(), AskedNs: asked.GetAskedNs(), Login: login}
	if login != nil {
		expose(x, next, login)
	}
	return nil
}
