package services

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/dockerspec"
	"warden/internal/state/fieldrule"
	"warden/policy"
	"warden/servicespec"
)

// checkVersion returns the cluster's apply version. It refuses the flags that managers of this
// version would ignore. Errors: CodeUnsupported.
func (u *serviceChange) checkVersion(ctx context.Context, d *cli.Daemon) (uint32, error) {
	cluster, err := d.ClusterBasics(ctx)
	if err != nil {
		return 0, err
	}
	version := cluster.GetApplyVersion()
	if flag := u.connects(); flag != "" && version < warden.NetworksVersion {
		return 0, cli.NotUpgraded("--" + flag)
	}
	mount := ""
	if len(u.mounts.add) > 0 {
		mount = u.adds("mount")
	}
	if flag := cmp.Or(mount, u.contains(), u.checks(), u.refreshes(), u.replaces(), u.places()); flag != "" &&
		version < warden.ContainersVersion {
		return 0, cli.NotUpgraded("--" + flag)
	}
	if u.given("log-opt") && version < warden.ProgramsVersion {
		return 0, cli.NotUpgraded("--log-opt")
	}
	if dockerspec.ForwardingDriver(u.logs.driver) != nil && version < warden.LogForwardVersion {
		return 0, cli.NotUpgraded("--log-driver " + u.logs.driver)
	}
	if flag := u.identifies(); flag != "" && version < warden.IdentityVersion {
		return 0, cli.NotUpgraded("--" + flag)
	}
	return version, nil
}

// complete returns spec with its defaults, and prints the warnings. An update asks the registry for
// a digest only if --image is given. It refuses a newly set field that the managers would ignore.
func (u *serviceChange) complete(c *cli.Run, ctx context.Context, d *cli.Daemon, spec *api.ServiceSpec,
	opt servicespec.Options) (*api.ServiceSpec, error) {
	if err := u.refuseNewer(spec, opt.Current, opt.ApplyVersion); err != nil {
		return nil, err
	}
	if err := u.chooseInit(spec.GetTask(), opt.Current.GetTask(), opt.ApplyVersion); err != nil {
		return nil, err
	}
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

// refuseNewer refuses a field that the apply version lacks, unless current has it too. current may
// be nil. Errors: CodeUnsupported.
func (u *serviceChange) refuseNewer(spec, current *api.ServiceSpec, version uint32) error {
	if option := spec.GetTask().NewOption(); option != "" && version < warden.NewOptionsVersion {
		return cli.NotUpgraded(option)
	}
	had := fieldrule.Newer(current, version)
	for _, f := range fieldrule.Newer(spec, version) {
		switch {
		case slices.Contains(had, f):
		case f.FullName() == "warden.v1.SecretReference.env":
			return cli.NotUpgraded("--" + u.adds("secret") + " with env")
		case f.FullName() == "warden.v1.Mount.driver_options":
			return cli.NotUpgraded("--" + u.adds("mount") + " with volume-opt")
		case f.FullName() == "warden.v1.TaskSpec.timeout_ns":
			return cli.NotUpgraded("--job-timeout")
		case f.FullName() == "warden.v1.TaskSpec.reload_command":
			return cli.NotUpgraded("--reload-cmd")
		case f.FullName() == "warden.v1.TaskSpec.lease_ns":
			return cli.NotUpgraded("--exclusive-lease")
		case f.FullName() == "warden.v1.TaskIdentity.on_change":
			return cli.NotUpgraded("--identity-files with on-change")
		case f.FullName() == "warden.v1.TaskSpec.log_forward":
			return cli.NotUpgraded("--log-driver " + u.logs.driver)
		default:
			return cli.NotUpgraded("--" + strings.ReplaceAll(string(f.Name()), "_", "-"))
		}
	}
	return nil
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
