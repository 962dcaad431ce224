package stack

import (
	"context"
	"slices"

	"warden/api"
)

// retries returns the jobs that end the restart delays of failing tasks in the services of the
// changes. The deploy may have removed the cause in another service, so unchanged services need
// this too. Apply runs these jobs before it waits for a service, and for all services at its end.
func (p *Plan) retries(ctx context.Context, changes []*Change) (jobs []job) {
	for _, s := range p.services {
		mayBeFailing := !s.ReplacesTasks && s.stored.GetCounts().GetRestarts() > 0
		if !mayBeFailing || !slices.Contains(changes, &s.Change) {
			continue
		}
		jobs = append(jobs, job{do: func() error {
			// If the call fails, the tasks only wait longer.
			_, _ = p.client.UpdateService(ctx, &api.UpdateServiceRequest{Reference: s.ID, RetryTasks: true})
			return nil
		}})
	}
	return jobs
}
