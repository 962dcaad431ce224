package dispatcher

import (
	"context"

	"warden"
	"warden/api"
)

// liveNameMax limits the ID and the name of a task that a node lists, in bytes.
const liveNameMax = 128

// NewKeys returns the keys of the nodes that wait after a restore with a key that their records
// lack, by node ID.
func (d *Dispatcher) NewKeys() map[string][]byte {
	v, keys := d.cfg.Store.View(), map[string][]byte{}
	for _, s := range d.of(nil, true) {
		if n := v.Node(s.peer.NodeID); n.GetRestored() && !n.HasKey(s.peer.KeyHash) {
			keys[n.Id] = s.peer.KeyHash[:]
		}
	}
	return keys
}

// LiveTasks asks the node for its tasks that have not ended. It returns CodeUnavailable if the node
// has no session with this manager, and CodeUnsupported if the node is too old.
func (d *Dispatcher) LiveTasks(ctx context.Context, nodeID string) ([]*api.LiveTask, error) {
	s, err := d.serving(nodeID)
	if err != nil {
		return nil, err
	}
	ctx, unbind := s.bind(ctx)
	defer unbind()
	reply, err := s.client.ListTasks(ctx, &api.ListTasksRequest{}, recvMax(2*liveNameMax*warden.AssignTasksMax))
	if err != nil {
		return nil, api.FromError(err)
	}
	var tasks []*api.LiveTask
	for _, t := range reply.Tasks[:min(len(reply.Tasks), warden.AssignTasksMax)] {
		tasks = append(tasks, &api.LiveTask{Id: warden.Cut(t.Id, liveNameMax), Name: warden.Cut(t.Name, liveNameMax), VersionSum: t.VersionSum})
	}
	return tasks, nil
}
