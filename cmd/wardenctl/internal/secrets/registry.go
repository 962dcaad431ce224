package secrets

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/taskspec"
)

func RegistryCommand(c *cli.Run) *cobra.Command {
	return opt.Group("registry", "Manage logins for image registries",
		"  wardenctl registry login registry.example --username ci\n  wardenctl registry ls",
		registryLoginCommand(c), registryListCommand(c), registryLogoutCommand(c))
}

func registryLoginCommand(c *cli.Run) *cobra.Command {
	request, fromInput, onLine := &api.LogInRequest{}, false, ""
	cmd := &cobra.Command{
		Use:   "login [flags] [REGISTRY]",
		Short: "Let nodes get images from a private registry",
		Long: `Store the user and password for a registry in the cluster, like "docker login" for a single host. Without REGISTRY,
this is Docker Hub.

The password is stored as a secret. A node receives it only while it gets an image from this registry for one of its tasks. Tasks
never see it, and it is never written to the disk of a worker. With --zone, only nodes in these zones receive it.

Each zone has one login for a registry. A zone without its own login uses the one from --all-zones. Without --zone, the command
renews your earlier login and keeps its zones. An admin never renews a deployer's login this way.

The manager asks the registry whether the password is right.`,
		Example: `  wardenctl registry login --username ci registry.example:5000
  wardenctl registry login --username ci --password-stdin registry.example:5000 < token.txt`,
		Args: opt.Takes(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if onLine != "" {
				return warden.Hint(opt.Usage(cmd, "a password on the command line is visible to all users of this host"),
					"pass it with --password-stdin, or let the command ask for it")
			}
			if !fromInput && c.Terminal() == nil {
				return warden.Hint(opt.Usage(cmd, "there is no terminal to ask for the password"), "pass it with --password-stdin")
			}
			if len(args) > 0 {
				request.Registry = args[0]
			}
			registry, err := taskspec.RegistryHost(request.Registry)
			if err != nil {
				return warden.Recode(warden.CodeUsage, "", err)
			}
			request.Registry = registry
			if request.Data, err = c.ReadText(cmd.Context(), "password of "+request.User+" for "+registry, "-",
				warden.LoginBytesMax); err != nil {
				return err
			}
			defer clear(request.Data)
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				reply, err := d.Control.LogIn(ctx, request)
				if err != nil {
					return err
				}
				c.Changed(reply)
				done := "logged in as"
				if slices.ContainsFunc(reply.GetWarnings(), func(w string) bool { return strings.HasPrefix(w, clusterhealth.AboutUnchecked) }) {
					done = "stored the login of"
				}
				c.Printf("%s: %s %s\n", registry, done, ui.Clean(request.User))
				// The login is stored, so a failure to read it back is no error.
				logins, _ := Logins(ctx, d, false)
				for _, s := range logins[registry] {
					if s.GetId() == reply.GetId() {
						c.Note("the login is for %s", loginZones(s))
					}
				}
				return nil
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&request.User, "username", "u", "", "`NAME` of the user")
	flags.BoolVar(&fromInput, "password-stdin", false, "read the password from standard input")
	flags.StringArrayVar(&request.Zones, "zone", nil,
		"`ZONE` whose nodes may receive the password (repeatable; default: as before, or any zone)")
	flags.BoolVar(&request.AllZones, "all-zones", false, "store the login for all zones that have none of their own")
	cmd.MarkFlagsMutuallyExclusive("zone", "all-zones")
	flags.StringVarP(&onLine, "password", "p", "", "refused")
	flags.MarkHidden("password")
	cmd.MarkFlagRequired("username")
	return cmd
}

func registryListCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"registry", "zone"}}
	return flags.Ls(&cobra.Command{
		Short:   "List the registries that nodes can log in to",
		Long:    "--zone leaves out the logins without zones, which serve every zone that has no login of its own.",
		Example: "  wardenctl registry ls",
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			fits := func(line *api.Line) bool {
				s := line.GetObject().GetSecret()
				return cli.IsLogin(line) && f.Fits("registry", opt.Prefix(s.Login.Registry)) && f.Fits("zone", opt.Among(s.Zones...))
			}
			found, err := d.Browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SECRET, Local: flags.Local})
			if err != nil {
				return err
			}
			now := time.Now()
			return flags.Print(c, ui.Listing{
				Fields: []string{"ID", "Registry", "User", "Zones", "CreatedAt", "UpdatedAt", "Name"},
				Shown:  []string{"Registry", "User", "Zones", "UpdatedAt"},
				Rows: found.Only(fits).Rows(func(line *api.Line) ui.Row {
					s := line.GetObject().GetSecret()
					return ui.Row{"ID": s.GetId(), "Registry": s.GetLogin().GetRegistry(), "User": s.GetLogin().GetUser(),
						"Zones": strings.Join(s.GetZones(), ","), "Name": s.GetName(),
						"CreatedAt": ui.Ago(s.GetMeta().GetCreatedNs(), now), "UpdatedAt": ui.Ago(s.GetMeta().GetUpdatedNs(), now)}
				}),
			})
		}),
	})
}

func registryLogoutCommand(c *cli.Run) *cobra.Command {
	var zones []string
	var allZones bool
	cmd := &cobra.Command{
		Use:   "logout [flags] [REGISTRY]...",
		Short: "Remove the logins for registries",
		Long: `Remove the logins for registries; without REGISTRY, the one for Docker Hub. Running tasks continue. Nodes keep the
images that they have.

If a registry has several logins, the command removes the one without zones, unless --zone names others.`,
		Example: "  wardenctl registry logout registry.example:5000",
		Args:    opt.Takes(0, -1),
		ValidArgsFunction: c.Completing(func(ctx context.Context, d *cli.Daemon, _ string) []string {
			logins, _ := Logins(ctx, d, true) // offer no completions if the daemon does not answer
			return slices.Sorted(maps.Keys(logins))
		}),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if len(args) == 0 {
				args = []string{""}
			}
			logins, err := Logins(ctx, d, false)
			if err != nil {
				return err
			}
			return c.Each(args, func(ref string) (string, error) {
				registry, err := taskspec.RegistryHost(ref)
				if err != nil {
					return "", warden.Recode(warden.CodeUsage, "", err)
				}
				chosen, err := chooseLogins(logins[registry], registry, zones, allZones)
				if err != nil {
					d.ReportMiss(ctx, api.Kind_KIND_SECRET, loginReferences(registry, zones, allZones)...)
					return "", err
				}
				for _, s := range chosen {
					if err := c.Outcome(d.Control.RemoveSecret(ctx, &api.ReferenceRequest{Reference: s.GetId()})); err != nil {
						return "", err
					}
				}
				for _, s := range logins[registry] {
					if !slices.Contains(chosen, s) {
						c.Note("%s still has a login for %s", registry, loginZones(s))
					}
				}
				return registry, nil
			})
		}),
	}
	cmd.Flags().StringArrayVar(&zones, "zone", nil, "remove the login of this `ZONE` (repeatable)")
	cmd.Flags().BoolVar(&allZones, "all-zones", false, "remove only the login without zones")
	cmd.MarkFlagsMutuallyExclusive("zone", "all-zones")
	return cmd
}

// chooseLogins returns the logins that "registry logout" removes, among those for one registry.
// Pure.
func chooseLogins(logins []*api.Secret, registry string, zones []string, allZones bool) (chosen []*api.Secret, err error) {
	const see = "see `wardenctl registry ls`"
	missing := func(where string) error {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no login for registry %s%s", registry, where), see)
	}
	for _, zone := range zones {
		i := slices.IndexFunc(logins, func(s *api.Secret) bool { return slices.Contains(s.GetZones(), zone) })
		if i < 0 {
			return nil, missing(" that names zone " + warden.Clip(zone))
		}
		switch s := logins[i]; {
		case slices.ContainsFunc(s.GetZones(), func(z string) bool { return !slices.Contains(zones, z) }):
			return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "", "the login for registry %s is for %s", registry, loginZones(s)),
				"name all these zones, or repeat `wardenctl registry login` with the same password and only the zones that keep the login")
		case !slices.Contains(chosen, s):
			chosen = append(chosen, s)
		}
	}
	switch general := api.LoginOfZone(logins, ""); {
	case len(zones) > 0:
		return chosen, nil
	case general != nil:
		return []*api.Secret{general}, nil
	case len(logins) == 0:
		return nil, missing("")
	case allZones:
		return nil, missing(" without zones")
	case len(logins) > 1:
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "registry %s has several logins", registry),
			"choose one with --zone; "+see)
	}
	return logins, nil
}

// loginReferences names the logins that the flags of "registry logout" ask for. Pure.
func loginReferences(registry string, zones []string, allZones bool) (references []string) {
	if allZones {
		zones = []string{""}
	} else if len(zones) == 0 {
		zones = []string{taskspec.AnyLogin}
	}
	for _, zone := range zones {
		references = append(references, taskspec.LoginReference(registry, zone))
	}
	return references
}

// loginZones says which zones use a login.
func loginZones(s *api.Secret) string {
	switch zones := s.GetZones(); len(zones) {
	case 0:
		return "all zones that have none of their own"
	case 1:
		return "zone " + zones[0]
	default:
		return "the zones " + strings.Join(zones, ", ")
	}
}

// Logins returns the secrets that have logins, by registry.
func Logins(ctx context.Context, d *cli.Daemon, local bool) (map[string][]*api.Secret, error) {
	all := map[string][]*api.Secret{}
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_SECRET, Local: local}) {
		if err != nil {
			return nil, err
		}
		if s := line.GetObject().GetSecret(); s.GetLogin() != nil {
			all[s.Login.Registry] = append(all[s.Login.Registry], s)
		}
	}
	return all, nil
}

func isNoLogin(line *api.Line) bool { return !cli.IsLogin(line) }

// WarnOfNoLogin warns that --with-registry-auth has found no login for the zone.
func WarnOfNoLogin(c *cli.Run, registry, zone string) {
	c.Warn("--with-registry-auth: there is no login for registry %s in zone %s; if its images are private, "+
		"log in with `wardenctl registry login --zone %[2]s --username USER %[1]s`", registry, zone)
}
