package stacks

import (
	"context"
	"maps"
	"slices"
	"strings"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/signing"
	"warden/stack"
)

// askAboutPasswords warns if the removal of a stack destroys the only copy of a secret that its
// volumes may need. At a terminal, it then asks whether to go on.
func askAboutPasswords(ctx context.Context, c *cli.Run, d *cli.Daemon, name string) error {
	services, err := stack.Services(ctx, d.Control, name)
	if err != nil || !slices.ContainsFunc(services, func(s *api.Service) bool { return s.GetSpec().GetTask().KeepsVolumes() }) {
		return err
	}
	secrets, err := stackLines(ctx, d, api.Kind_KIND_SECRET, name, false)
	lost := onlyCopies(services, secrets)
	if err != nil || len(lost) == 0 {
		return err
	}
	for _, service := range slices.Sorted(maps.Keys(lost)) {
		c.Warn("the volumes of service %s stay, but the removal destroys the only copy of %s, which their data may need; "+
			"`wardenctl service scale` stops a service and keeps its secrets", service, strings.Join(lost[service], ", "))
	}
	if signing.Proposes(c) {
		return nil
	}
	defer c.Signing.Deadline.Pause()()
	return c.Confirm(ctx, "Remove the stack, and destroy these secrets?")
}

// onlyCopies returns, for each service with a volume, the names of its secrets that no person has
// supplied. It considers only the listed secrets. Pure.
func onlyCopies(services []*api.Service, secrets []*api.Line) map[string][]string {
	lost := map[string][]string{}
	for _, line := range secrets {
		secret := line.GetObject().GetSecret()
		if secret.GetRecipe() == nil && line.GetRenewal().GetJob() == "" {
			continue
		}
		uses := func(r *api.SecretReference) bool { return r.GetSecretId() == secret.GetId() }
		for _, s := range services {
			if t := s.GetSpec().GetTask(); t.KeepsVolumes() && slices.ContainsFunc(t.GetSecrets(), uses) {
				lost[s.Spec.Name] = append(lost[s.Spec.Name], secret.GetName())
			}
		}
	}
	return lost
}
