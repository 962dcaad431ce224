package stack

import (
	"context"

	"warden/api"
)

// retries returns the jobs that end the restart delays of the services' failing tasks. The deploy
// may have removed the cause in another service, so unchanged services need this too.
func (p *Plan) retries(ctx context.Context, services []*serviceChange) (jobs []job) {
	for _, s := range services {
		if s.ReplacesTasks || s.stored.GetCounts().GetRestarts() == 0 {
			continue
		}
		jobs = append(jobs, job{do: func() error {
			// If the call fails, as it does with older managers, the tasks only wait longer.
			_, _ = p.client.UpdateService(ctx, &api.UpdateServiceRequest{Reference: s.ID, RetryTasks: true})
			return nil
		}})
	}
	return jobs
}
