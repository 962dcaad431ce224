package zones

import (
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
)

const protectHelp = `

# Protected services
--protect SERVICE leaves a service of the zone to admins, together with its secrets, configs, networks, volumes and registry login. The
service need not exist yet. The other flags of the same command then change only the service's allowance, which is what it may do
beyond the zone's rules. These flags can do that: --bind-mount-add, --cap-add, --image-add, --share-server-add,
--log-destination-add and their opposites, --confinement, --host-network, --host-sys, --mount-propagation,
--secret-env and --setuid.`

// protectFlags declares --protect and --unprotect.
func protectFlags(cmd *cobra.Command, r *api.UpdateZoneRequest) {
	opt.Var(cmd.Flags(), &r.Protect, "protect", "SERVICE", "let only admins change SERVICE, and apply the other flags to that service alone",
		func(name string) (*api.ProtectedService, error) {
			if r.Protect != nil {
				return nil, warden.Errorf(warden.CodeUsage, "", "protect one service in each command")
			}
			return &api.ProtectedService{Name: name}, warden.CheckNameAnyCase("service", name)
		})
	cmd.Flags().StringSliceVar(&r.Unprotect, "unprotect", nil, "end the protection and the allowance of `SERVICE` (repeatable)")
}

// allowanceFlags lists the flags whose values confine moves into an allowance.
var allowanceFlags = []string{"host-network", "confinement", "setuid", "secret-env", "cap-add", "cap-drop", "image-add", "image-rm",
	"bind-mount-add", "bind-mount-rm", "share-server-add", "share-server-rm", "log-destination-add", "log-destination-rm",
	"host-sys", "mount-propagation"}

// confine turns the request's changes of the zone's rules into changes of one allowance, if the
// request protects a service. It refuses a flag that would still apply to the whole zone.
func confine(r *api.UpdateZoneRequest) error {
	add, remove := r.Protect, &api.ProtectedService{}
	if add == nil {
		return nil
	}
	is := func(flag *bool, value bool) bool { return flag != nil && *flag == value }
	add.HostNetwork, remove.HostNetwork = is(r.HostNetworkForbidden, false), is(r.HostNetworkForbidden, true)
	add.Setuid, remove.Setuid = is(r.SetuidAllowed, true), is(r.SetuidAllowed, false)
	add.SecretEnv, remove.SecretEnv = is(r.SecretEnvForbidden, false), is(r.SecretEnvForbidden, true)
	add.HostSys, remove.HostSys = is(r.HostSysAllowed, true), is(r.HostSysAllowed, false)
	add.Propagation, remove.Propagation = is(r.PropagationAllowed, true), is(r.PropagationAllowed, false)
	r.HostSysAllowed, r.PropagationAllowed = nil, nil
	add.OrdinaryConfinement = r.Confinement == api.Confinement_CONFINEMENT_ORDINARY
	remove.OrdinaryConfinement = r.Confinement == api.Confinement_CONFINEMENT_STRICT
	r.HostNetworkForbidden, r.SetuidAllowed, r.SecretEnvForbidden, r.Confinement = nil, nil, nil, 0
	for to, from := range map[*[]string]*[]string{
		&add.Capabilities: &r.CapabilityAdd, &remove.Capabilities: &r.CapabilityDrop,
		&add.Images: &r.ImagesAdd, &remove.Images: &r.ImagesRemove,
		&add.BindMounts: &r.BindMountsAdd, &remove.BindMounts: &r.BindMountsRemove,
		&add.ShareServers: &r.ShareServersAdd, &remove.ShareServers: &r.ShareServersRemove,
		&add.LogDestinations: &r.LogDestinationsAdd, &remove.LogDestinations: &r.LogDestinationsRemove,
	} {
		*to, *from = *from, nil
	}
	r.Withdraw = remove
	if !proto.Equal(r, &api.UpdateZoneRequest{Protect: add, Withdraw: remove, Unprotect: r.Unprotect}) {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--protect cannot be combined with a flag that applies to the whole zone"),
			"give those in a command of their own; an allowance has --"+strings.Join(allowanceFlags, ", --"))
	}
	return nil
}
