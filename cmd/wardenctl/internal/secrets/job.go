package secrets

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
)

// A Round is a request for a round that a manager has accepted.
type Round struct {
	job      *api.Service
	before   map[string]uint64 // the versions of the job's secrets, by name
	reply    *api.RotateSecretReply
	eviction bool
	// Warning is what Await has printed about a problem that the job has reported, or "".
	Warning string
}

// RequestRound asks the job that makes the secret for a round.
func RequestRound(ctx context.Context, d *cli.Daemon, secret string, options *api.RoundOptions) (*Round, error) {
	before, err := versions(ctx, d)
	if err != nil {
		return nil, err
	}
	reply, err := d.Control.RotateSecret(ctx, &api.RotateSecretRequest{Reference: secret, Job: options})
	if err != nil {
		return nil, err
	}
	job, err := d.Service(ctx, reply.GetJob(), false)
	return &Round{job: job, before: before, reply: reply, eviction: options.GetEviction()}, err
}

// Await waits for the rounds that the job owes, and prints the result for each secret that the job
// makes. Each line begins with indent. Await returns the names of the secrets that have kept their
// value.
func (r *Round) Await(ctx context.Context, c *cli.Run, cmd *cobra.Command, d *cli.Daemon,
	out *ui.Console, indent string) (kept []string, err error) {
	name := r.job.GetSpec().GetName()
	if r.job.GetSpec().Suspended() {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "job %s is scaled to 0, so the round does not begin", name),
			fmt.Sprintf("run `wardenctl service scale %s=1`", name))
	}
	wait := await.ForRounds(ctx, c, cmd, d)
	if err := wait.Rounds(d, r.job.GetId(), name); err != nil {
		return nil, err
	}
	after, err := versions(wait.Ctx, d)
	if err != nil {
		return nil, err
	}
	for _, secret := range r.job.GetSpec().GetTask().GetMakes().GetSecrets() {
		if after[secret] == r.before[secret] {
			kept = append(kept, secret)
			out.Printf("%s%s: still version %d, because job %s wrote no other value\n", indent, ui.Clean(secret), after[secret], ui.Clean(name))
		} else {
			out.Printf("%s%s: version %d, made by job %s\n", indent, ui.Clean(secret), after[secret], ui.Clean(name))
		}
	}
	WarnOfPins(out, r.reply)
	if !r.eviction {
		return kept, nil
	}
	job, err := d.Service(cli.Incidentally(wait.Ctx), r.job.GetId(), false)
	if problem := job.GetRounds().GetEvictionProblem(); problem != "" {
		r.Warning = "job " + name + " has reported a problem: " + problem
		out.Warn("%s", r.Warning)
	}
	return kept, err
}

// versions returns the current versions of the secrets that belong to jobs, by name.
func versions(ctx context.Context, d *cli.Daemon) (map[string]uint64, error) {
	all := map[string]uint64{}
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SECRET}) {
		if err != nil {
			return nil, err
		}
		if s := line.GetObject().GetSecret(); line.GetRenewal().GetJob() != "" {
			all[s.GetName()] = s.GetCurrentVersion()
		}
	}
	return all, nil
}

// RenewalText says in a few words what renews a secret or runs a job next. It returns "" if nothing
// does. Pure.
func RenewalText(r *api.Renewal, now time.Time) string {
	var parts []string
	switch due := time.Unix(0, r.GetDueNs()); {
	case r.GetRunning():
		parts = append(parts, "running")
	case len(r.GetHeldBy()) > 0:
		parts = append(parts, "waits for "+strings.Join(r.GetHeldBy(), ","))
	case r.GetDueNs() != 0 && due.After(now):
		parts = append(parts, "in "+ui.Span(due.Sub(now)))
	case r.GetDueNs() != 0:
		parts = append(parts, "due")
	case r.GetJob() != "":
		parts = append(parts, "on request")
	}
	if n := r.GetFailures(); n > 0 {
		parts = append(parts, fmt.Sprintf("%d failed", n))
	}
	if r.GetJob() != "" {
		return r.GetJob() + ": " + strings.Join(parts, ", ")
	}
	return strings.Join(parts, ", ")
}

// expiryText says when the certificate in a secret expires, or returns "" if there is none. Pure.
func expiryText(r *api.Renewal, now time.Time) string {
	if end := time.Unix(0, r.GetNotAfterNs()); end.After(now) {
		return "in " + ui.Span(end.Sub(now))
	}
	return ui.Ago(r.GetNotAfterNs(), now)
}
