package nodes

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/makerlogin"
)

// This file handles the secrets of an evicted node that belong to a job, or that such a job uses.

// allMakers returns the jobs that make secrets, as the list of services returns them.
func allMakers(c *cli.Run, cmd *cobra.Command) (makers []*api.Service, err error) {
	err = c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE}) {
			if err != nil {
				return err
			}
			if s := line.GetObject().GetService(); s.GetSpec().GetTask().GetMakes() != nil {
				makers = append(makers, s)
			}
		}
		return nil
	})(cmd, nil)
	return makers, err
}

// stolenFrom is a maker, with those of its secrets whose values an evicted node had.
type stolenFrom struct {
	job     *api.Service
	secrets []string
}

// withoutMade separates the secrets that a maker makes or uses from the others. It returns the
// other secrets, the jobs that must run, and an error for each secret with which a job logs in. A
// random value for such a secret would lock the job out. Pure.
func withoutMade(seen []*clusterhealth.SeenSecret, makers []*api.Service) (rest []*clusterhealth.SeenSecret, jobs []stolenFrom, left ui.Several) {
	owner, user := map[string]*api.Service{}, map[string]*api.Service{}
	for _, job := range makers {
		for _, name := range job.Spec.Task.Makes.Names() {
			owner[name] = job
		}
		for _, ref := range job.Spec.Task.Secrets {
			user[ref.SecretName] = job
		}
	}
	for _, s := range seen {
		name := s.Secret.GetName()
		switch job := owner[name]; {
		// If the job has a seed, the outside system also accepts the previous value, and may
		// already know the next value.
		case job != nil && (s.Current() || s.Earlier || job.Spec.Task.Makes.Seed != ""):
			i := slices.IndexFunc(jobs, func(j stolenFrom) bool { return j.job == job })
			if i < 0 {
				i, jobs = len(jobs), append(jobs, stolenFrom{job: job})
			}
			jobs[i].secrets = append(jobs[i].secrets, name)
		case job == nil && user[name] != nil && s.Current():
			left = append(left, warden.Hint(warden.Errorf(warden.CodeDenied, "",
				"the node had secret %s, which job %s uses to make other secrets, and that value still works", name, user[name].Spec.Name),
				makerlogin.Hint(name, user[name].Spec.Task.Makes.Secrets[0])))
		default:
			rest = append(rest, s)
		}
	}
	return rest, jobs, left
}

// requestRounds asks each job for the rounds that follow an eviction. The returned function waits
// for these rounds, and returns the errors of both steps.
func requestRounds(r *report, jobs []stolenFrom) (wait func() ui.Several) {
	c, cmd := r.c, r.cmd
	var failed ui.Several
	rounds := make([]*secrets.Round, len(jobs))
	for i, j := range jobs {
		if err := c.With(func(ctx context.Context, d *cli.Daemon, _ []string) (err error) {
			rounds[i], err = secrets.RequestRound(ctx, d, j.secrets[0], &api.RoundOptions{Eviction: true})
			return err
		})(cmd, nil); err != nil {
			rounds[i] = nil
			failed = append(failed, leftToDo(err, fmt.Sprintf("the secrets of job %s still have the values that the node had: "+
				"run `wardenctl secret rotate --job --compromised %s`", j.job.Spec.Name, j.secrets[0])))
		}
	}
	return func() ui.Several {
		for i, j := range jobs {
			if rounds[i] == nil {
				continue
			}
			var kept []string
			if err := c.With(func(ctx context.Context, d *cli.Daemon, _ []string) (err error) {
				kept, err = rounds[i].Await(ctx, c, cmd, d, r.Console, "  ")
				return err
			})(cmd, nil); err != nil {
				failed = append(failed, leftToDo(err, "until job "+j.job.Spec.Name+" has finished, the values that the node had still work"))
				continue
			}
			if warning := rounds[i].Warning; warning != "" {
				r.warnings = append(r.warnings, warning)
			}
			for _, name := range j.secrets {
				// A job with a seed has replaced its password. A secret that such a job leaves
				// unchanged holds a name or an address.
				if j.job.Spec.Task.Makes.Seed == "" && slices.Contains(kept, name) {
					failed = append(failed, warden.Hint(warden.Errorf(warden.CodeDenied, "", "secret %s still has the value that the node had", name),
						"change the value at its source, then run `wardenctl secret rotate --job "+name+"`"))
				} else {
					r.replaced = append(r.replaced, name)
				}
			}
		}
		return failed
	}
}
