package control

import (
	"context"

	"warden/api"
)

// ReportRefusal answers as an older manager does. Delete this file with the commit that serves the
// call.
func (caller) ReportRefusal(ctx context.Context, r *api.ReportRefusalRequest) (*api.ReportRefusalReply, error) {
	return api.UnimplementedControlServer{}.ReportRefusal(ctx, r)
}
