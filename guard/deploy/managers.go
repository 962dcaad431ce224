package deploy

import (
	"context"
	"fmt"

	"warden"
	"warden/api"
)

// Try has the managers check ordinary calls without making them, and returns the first refusal. A
// change that honest managers refuse thus leaves no entry in the chain.
func Try(ctx context.Context, c api.ControlClient, steps ...*api.PlanStep) error {
	if len(steps) == 0 {
		return nil
	}
	reply, err := c.CheckPlan(ctx, &api.CheckPlanRequest{Steps: steps})
	for i, v := range reply.GetVerdicts() {
		for _, f := range v.GetFindings() {
			// A signer must be able to remove the orders of a service that the managers lack.
			gone := i < len(steps) && steps[i].GetRemoveService() != nil && f.Code == string(warden.CodeNotFound)
			if f.Code != "" && !gone {
				refusal := warden.Errorf(warden.Code(f.Code), "", "%s", f.Text)
				if f.Hint == "" {
					return refusal
				}
				return warden.Hint(refusal, "the managers say: "+f.Hint)
			}
		}
	}
	return err
}

// Sweep asks the managers to remove the versions of the rotated secrets and configs that the
// charter does not list. Call it after signing. Sweep ignores errors: no node takes such a version,
// and the next rotation tries again.
func (e *Edit) Sweep(ctx context.Context, c api.ControlClient) {
	for o, v := range e.values {
		if v.Line.Version == 1 {
			continue
		}
		remove := c.RemoveSecret
		if v.Line.Config {
			remove = c.RemoveConfig
		}
		reply, _ := c.List(ctx, &api.ListRequest{Kind: o.kind, References: []string{o.name}})
		for _, u := range reply.GetUses() {
			if e.zone.Charter().Value(v.Line.Config, o.name, u.Version) == nil {
				remove(ctx, &api.ReferenceRequest{Reference: fmt.Sprintf("%s@%d", o.name, u.Version)})
			}
		}
	}
}
