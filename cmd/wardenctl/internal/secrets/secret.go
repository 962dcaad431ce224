// Package secrets has the commands "secret", "config" and "registry", and parses the references by
// which services name secrets and configs.
package secrets

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/browse"
	"warden/internal/namelist"
	"warden/secrets/recipe"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("secret", "Manage secrets", "  wardenctl secret create db-password ./password.txt\n  wardenctl secret ls",
		createCommand(c), rotateCommand(c), revokedCommand(c),
		lists(c, Secrets, "  wardenctl secret ls\n  wardenctl secret ls --filter label=team=payments -q"),
		inspectCommand(c),
		removes(c, Secrets, "  wardenctl secret rm db-password\n  wardenctl secret rm db-password@2"))
}

func createCommand(c *cli.Run) *cobra.Command {
	return creates(c, Secrets, &cobra.Command{
		Short: "Create a secret from a file or standard input, or generate one",
		Long: fmt.Sprintf(`Create a secret from a file, or from standard input ("-"). The value has up to %d KiB and is stored
unchanged, including a final newline such as echo writes. At a terminal "-" asks for the value without showing it: type or paste it,
then press Enter. A paste may have many lines.

With --generate the leader makes a random value, which only tasks receive. The value has %d letters and digits, unless you give
--length or --alphabet. It does not end with a newline. With --rotate-every, the leader makes a new value whenever the present one
has that age.

With --zone only nodes in these zones can receive the secret. Without it, nodes in any zone can.

With a folder of guarded zones (--guard-dir), give either --zone with one guarded zone, or --unguarded. For a guarded zone,
wardenctl generates and seals the value on this machine, and no manager can read it.`, warden.SecretBytesMax>>10, recipe.DefaultLength),
		Example: `  wardenctl secret create db-password ./password.txt
  wardenctl secret create db-password --generate
  wardenctl secret create session-key --generate --length 64 --alphabet hex --rotate-every 30d
  head -c 32 /dev/urandom | wardenctl secret create --zone pci --label team=payments card-key -`,
	})
}

func rotateCommand(c *cli.Run) *cobra.Command {
	return rotates(c, Secrets, &cobra.Command{
		Short: "Give a secret a new value",
		Long: fmt.Sprintf(`Give a secret a new value from a file, or from standard input ("-"), like "secret create". The value
becomes a new version, which is the current one.

With --generate the leader makes the value. A generated secret keeps its length and alphabet, unless you give --length or
--alphabet, and its period, unless you give --rotate-every. The leader refuses --generate if the secret holds PEM or a keystore.

With --job the command starts a round of the job that makes the secret (see "service create --makes"), and waits for the result.

Services that follow the secret replace their tasks, each by its own update settings; with on-change=signal:HUP, command or none in
--secret, running tasks get the new value in place instead. Services that pin a version (--secret NAME@3) keep it. `+
			`A secret keeps %d versions; after that, each new version removes the oldest one that nothing uses. "secret rm NAME@3"
removes a version sooner.`,
			warden.SecretVersionsMax),
		Example: `  wardenctl secret rotate db-password ./password.txt
  wardenctl secret rotate db-password --generate
  wardenctl secret rotate db-password --job`,
	})
}

// Rotated says what a rotation did. Pure.
func Rotated(reply *api.RotateSecretReply) string {
	const namesShown = 10
	line := fmt.Sprintf("version %d", reply.GetVersion())
	if services := reply.GetServices(); len(services) > 0 {
		line += "; tasks are replaced: " + ui.Clean(namelist.Some(services, namesShown))
	}
	if services := reply.GetRefreshed(); len(services) > 0 {
		line += "; running tasks get it in place: " + ui.Clean(namelist.Some(services, namesShown))
	}
	var pinned []string
	for _, p := range reply.GetPassedOver() {
		pinned = append(pinned, p.GetService())
	}
	if len(pinned) > 0 {
		line += "; passed over: " + ui.Clean(namelist.Some(pinned, namesShown))
	}
	if pruned, further := reply.GetPrunedVersion(), reply.GetPrunedFurther(); further != 0 {
		line += fmt.Sprintf("; the unused version %d and %d more were removed, because the quota for stored bytes is used up", pruned, further)
	} else if pruned != 0 {
		line += fmt.Sprintf("; the unused version %d was removed", pruned)
	}
	return line
}

// WarnOfPins names the services that a rotation passes over, with the commands that end their pins.
func WarnOfPins(c *ui.Console, reply *api.RotateSecretReply) {
	for _, p := range reply.GetPassedOver() {
		c.Warn("%s", p.GetWarning())
	}
}

// SecretListing returns the table of secrets or configs. As in Docker, IDs are not shortened.
func SecretListing(kind api.Kind, secrets *cli.Lines, now time.Time) ui.Listing {
	l := ui.Listing{
		Fields: []string{"ID", "Name", "Zones", "Version", "Versions", "Users", "Labels", "CreatedAt", "UpdatedAt"},
		Shown:  []string{"ID", "Name", "Zones", "Version", "Versions", "Users", "CreatedAt", "UpdatedAt"},
		Rows: secrets.Rows(func(line *api.Line) ui.Row {
			s := cmp.Or(line.GetObject().GetSecret(), line.GetObject().GetConfig())
			return ui.Row{
				"ID": s.GetId(), "Name": s.GetName(), "Zones": strings.Join(s.GetZones(), ","), "Version": fmt.Sprint(s.GetCurrentVersion()),
				"Versions": fmt.Sprint(line.GetUsers().GetVersions()), "Users": users(line.GetUsers()),
				"Labels": ui.LabelText(s.GetLabels()), "CreatedAt": ui.Ago(s.GetMeta().GetCreatedNs(), now),
				"UpdatedAt": ui.Ago(s.GetMeta().GetUpdatedNs(), now),
				"Generated": map[bool]string{true: "yes"}[s.GetRecipe() != nil],
				"Renewed":   ui.Ago(line.GetRenewal().GetRenewedNs(), now), "Next": RenewalText(line.GetRenewal(), now),
				"Expires": expiryText(line.GetRenewal(), now),
			}
		}),
	}
	if kind == api.Kind_KIND_SECRET {
		l.Fields = append(l.Fields, "Generated", "Renewed", "Next", "Expires")
		l.Shown = append(l.Shown, "Generated", "Renewed", "Next", "Expires")
	}
	return l
}

// users names the services that use any version of a secret or config. If only tasks use it, users
// gives their number. Pure.
func users(u *api.SecretUsers) string {
	names := strings.Join(u.GetNames(), ",")
	switch more := int(u.GetServices()) - len(u.GetNames()); {
	case u.GetServices() == 0 && u.GetTasks() > 0:
		return namelist.Plural(int(u.GetTasks()), "task", "tasks")
	case more > 0:
		return fmt.Sprintf("%s and %d more", names, more)
	}
	return names
}

func inspectCommand(c *cli.Run) *cobra.Command {
	return c.Inspect(api.Kind_KIND_SECRET, &cobra.Command{
		Use:   "inspect SECRET...",
		Short: "Show secrets as JSON or text, without their values",
		Long: `Show one or more secrets as JSON: their versions, and the services and the number of tasks that use each version.
Values are never shown.`,
		Example: `  wardenctl secret inspect --pretty db-password
  wardenctl secret inspect --format '{{range .Versions}}{{.Version}}: {{.Tasks}} tasks {{end}}' db-password`,
	}, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		reply, err := d.List(ctx, api.Kind_KIND_SECRET, false, ref)
		if err != nil {
			return nil, err
		}
		secrets := browse.Pick(reply, (*api.Object).GetSecret)
		if len(secrets) != 1 {
			return nil, cli.NoObject("secret", ref)
		}
		return dockerview.Secret(secrets[0], reply.GetUses()), nil
	}, ui.SecretFacts...)
}
