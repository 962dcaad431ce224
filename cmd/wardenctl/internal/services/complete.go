package services

import (
	"context"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/dockerspec"
	"warden/policy"
	"warden/servicespec"
)

// complete returns spec with its defaults, and prints the warnings. An update asks the registry for
// a digest only if --image is given.
func (u *serviceChange) complete(c *cli.Run, ctx context.Context, d *cli.Daemon, spec *api.ServiceSpec,
	opt servicespec.Options) (*api.ServiceSpec, error) {
	u.chooseInit(spec.GetTask(), opt.Current.GetTask())
	if t := spec.GetTask(); u.create && t.GetZone() == "" {
		var err error
		if t.Zone, err = d.OwnZone(ctx, policy.Deploy); err != nil {
			return nil, warden.Wrap("creating service "+spec.GetName(), err)
		}
	}
	if err := u.checkLogin(c, ctx, d, spec.GetTask()); err != nil {
		return nil, err
	}
	if !u.asIs && (u.create || u.given("image")) {
		u.resolver.c, u.resolver.d = c, d
		opt.Images = &u.resolver
	}
	u.logs.warn(c)
	u.pruneDockerFields(spec)
	opt.NamesMayBeIDs = true
	spec, warnings, err := servicespec.Complete(ctx, spec, opt)
	for _, w := range warnings {
		c.Warn("%s", w.Text)
	}
	return spec, err
}

// pruneDockerFields removes the stored fields of Docker's API that the flags have outdated.
func (u *serviceChange) pruneDockerFields(spec *api.ServiceSpec) {
	var replaced []string
	if u.logs.driver != "" {
		replaced = append(replaced, "TaskTemplate.LogDriver.")
	}
	if u.given("rollback-failure-action") {
		replaced = append(replaced, "RollbackConfig.FailureAction")
	}
	dockerspec.PruneFields(spec, replaced...)
}
