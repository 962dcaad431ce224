package control

import (
	"context"

	"warden/api"
)

// crlPart is the maximum number of bytes of a revocation list in one message.
const crlPart = 1 << 20

// revocationList sends a revocation list.
func (s *call) revocationList(ctx context.Context, r *api.RevocationListRequest, send func(*api.RevocationListPart) error) error {
	der, err := s.cfg.Cluster.RevocationList(ctx, r.Root)
	for len(der) > 0 && err == nil {
		n := min(len(der), crlPart)
		err = send(&api.RevocationListPart{Data: der[:n]})
		der = der[n:]
	}
	return err
}
