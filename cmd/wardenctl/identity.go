package main

import (
	"context"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

func identityCommand(c *cli) *cobra.Command {
	return group("identity", "Manage the CA that signs the identities of tasks", "  wardenctl identity status\n  wardenctl identity bundle > bundle.pem",
		identityStatusCommand(c), identityBundleCommand(c), identityRotateCommand(c), identityIssueCommand(c))
}

// identityStatus returns the state of the workload CA. Errors: CodeUnsupported until all managers
// are upgraded.
func (d *daemon) identityStatus(ctx context.Context) (*api.IdentityStatusReply, error) {
	if err := d.needs(ctx, warden.IdentityVersion, "identity"); err != nil {
		return nil, err
	}
	return d.control.IdentityStatus(ctx, &api.IdentityStatusRequest{})
}
