package authority

import (
	"context"

	"warden/api"
	"warden/control/internal/core"
)

// crlPart is the maximum number of bytes of a revocation list in one message.
const crlPart = 1 << 20

// RevocationList sends a revocation list.
func RevocationList(ctx context.Context, s *core.Call, r *api.RevocationListRequest, send func(*api.RevocationListPart) error) error {
	der, err := s.Cluster.RevocationList(ctx, r.Root)
	for len(der) > 0 && err == nil {
		n := min(len(der), crlPart)
		err = send(&api.RevocationListPart{Data: der[:n]})
		der = der[n:]
	}
	return err
}
