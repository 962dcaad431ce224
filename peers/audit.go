package peers

import (
	"context"
	"io"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/store/auditlog"
)

// A manager that hangs or trickles must not keep this manager from asking the others.
const (
	pieceTimeout = 15 * time.Second // for each piece of an answer
	fetchTimeout = 10 * time.Minute // for a whole answer
)

// AuditSources returns the other managers as sources of audit records. Each key is the host name
// and the ID of a manager.
func (p *Peers) AuditSources() map[string]auditlog.Source {
	sources := map[string]auditlog.Source{}
	for _, n := range p.store.View().Managers() {
		if n.Id == p.self.NodeID || n.EffectiveRole() != api.Role_ROLE_MANAGER || !n.WasManager {
			continue
		}
		sources[n.Hostname+" ("+n.Id+")"] = func(ctx context.Context, req *api.FetchAuditRequest, receive func(*api.AuditPiece) error) error {
			return p.fetchAudit(ctx, n.Id, req, receive)
		}
	}
	return sources
}

func (p *Peers) fetchAudit(ctx context.Context, id string, req *api.FetchAuditRequest, receive func(*api.AuditPiece) error) error {
	client, err := p.Client(id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	silence := time.AfterFunc(pieceTimeout, cancel)
	defer silence.Stop()
	stream, err := client.FetchAudit(ctx, req)
	for err == nil {
		var piece *api.AuditPiece
		if piece, err = stream.Recv(); err != nil {
			break
		}
		silence.Stop()
		if err := receive(piece); err != nil {
			return err
		}
		silence.Reset(pieceTimeout)
	}
	switch {
	case err == io.EOF:
		return nil
	case ctx.Err() != nil:
		return warden.Errorf(warden.CodeTimeout, "", "the manager did not answer in time")
	}
	return api.FromError(err)
}

// FetchAudit sends audit records that the calling manager lacks.
func (s *Server) FetchAudit(req *api.FetchAuditRequest, stream grpc.ServerStreamingServer[api.AuditPiece]) error {
	if _, err := s.caller(stream.Context()); err != nil {
		return api.Error(err)
	}
	return api.Error(s.cfg.Store.Audit().Serve(stream.Context(), req, stream.Send))
}
