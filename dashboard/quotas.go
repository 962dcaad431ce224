package dashboard

import (
	"context"

	"warden/api"
	"warden/internal/state/quota"
)

// readZones reads the zones with their quotas. The use follows records of many kinds, so any change
// of the state can alter it.
func (r *reader) readZones(ctx context.Context, c changes) error {
	if !c.touch(api.Kind_KIND_ZONE) && r.status.GetAppliedIndex() == r.zonesIndex {
		return nil
	}
	reply, err := call(ctx, r.control.List, &api.ListRequest{Kind: api.Kind_KIND_ZONE, Local: true, Purpose: incidental})
	if err != nil {
		return err
	}
	r.zones, r.quotas, r.zonesIndex = nil, map[string][]*api.QuotaUse{}, r.status.GetAppliedIndex()
	for _, o := range reply.GetObjects() {
		r.zones = append(r.zones, o.GetZone())
	}
	for _, u := range reply.GetQuotas() {
		r.quotas[u.GetZone()] = append(r.quotas[u.GetZone()], u)
	}
	return nil
}

func quotaRows(uses []*api.QuotaUse) (rows []quotaRow) {
	for _, u := range uses {
		if r, err := quota.Named(u.GetName()); err == nil && u.Limit != nil {
			rows = append(rows, quotaRow{Name: u.GetName(), Used: r.Format(u.GetUsed()), Limit: r.Format(u.GetLimit()), Near: quota.Near(u)})
		}
	}
	return rows
}
