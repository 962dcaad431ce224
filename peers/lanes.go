package peers

import (
	"slices"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// lanesMax limits the connections for logs to one manager. That manager's door allows 64
// connections from each node.
const lanesMax = 16

// lane is a connection to another manager that carries only logs and the data of volumes. A
// followed log occupies a call for hours, and a connection has only callsMax calls. On the main
// connection, logs could therefore hold up changes and reports.
type lane struct {
	conn *grpc.ClientConn
	logs int // guarded by Peers.mu
}

// logClient returns a client for one log from the manager id. It opens another lane if the others
// are full. The caller must call done when the log has ended. Errors: CodeLimited, and those of
// Client.
func (p *Peers) logClient(id string) (client api.PeerClient, done func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.May(id); err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(p.lanes[id], func(l *lane) bool { return l.logs < callsMax })
	if i < 0 {
		if i = len(p.lanes[id]); i == lanesMax {
			return nil, nil, warden.Errorf(warden.CodeLimited, "connecting to manager "+id,
				"%d logs are being read through this manager already; that is the limit", lanesMax*callsMax)
		}
		conn, err := p.connect(id)
		if err != nil {
			return nil, nil, err
		}
		p.lanes[id] = append(p.lanes[id], &lane{conn: conn})
	}
	l := p.lanes[id][i]
	l.logs++
	return api.NewPeerClient(l.conn), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		l.logs--
	}, nil
}

func closeLanes(lanes []*lane) {
	for _, l := range lanes {
		l.conn.Close()
	}
}
