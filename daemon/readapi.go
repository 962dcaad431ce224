package daemon

import "warden/readapi"

// readAPIDir is the folder in the state directory for the sockets and the view of the read-only
// API.
const readAPIDir = "read-api"

// newReadAPI returns the server of the read-only API for the tasks of one agent.
func (d *Daemon) newReadAPI(nodeID, clusterID string) *readapi.Server {
	return readapi.New(readapi.Config{Dir: d.dir.file(readAPIDir), NodeID: nodeID, ClusterID: clusterID, Version: d.cfg.Version, Logger: d.logger.With("part", "read-api")})
}
