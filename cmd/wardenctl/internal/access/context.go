package access

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard/signer"
	"warden/internal/durable"
	"warden/remote"
)

func ContextCommand(c *cli.Run) *cobra.Command {
	cmd := opt.Group("context", "Choose among the clusters that you have logged in to", "  wardenctl context ls\n  wardenctl context use prod",
		contextListCommand(c), contextUseCommand(c), contextShowCommand(c), contextRemoveCommand(c), contextExportCommand(c),
		contextImportCommand(c), contextUpdateCommand(c))
	cmd.Long = `Choose among the clusters that you have logged in to. "wardenctl login" makes a context. The built-in context
"default" is the socket of the daemon on this machine.

A command uses the first of these: --context, --host, WARDEN_HOST, WARDEN_CONTEXT, the current context. Contexts are stored in the
folder WARDEN_CONFIG, or else in the folder "warden" among the user's settings.`
	return cmd
}

func contextListCommand(c *cli.Run) *cobra.Command {
	var flags cli.ListFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List contexts",
		Long: "List contexts. A star marks the context that commands use. The list comes from this machine's files; " +
			"`wardenctl whoami` asks the cluster.",
		Example: "  wardenctl context ls\n  wardenctl context ls --format '{{.Name}} {{.Addresses}}'",
		Args:    opt.Takes(0, 0),
		RunE: func(*cobra.Command, []string) error {
			folder := remote.UserFolder()
			names, err := folder.Names()
			if err != nil {
				return err
			}
			chosen, err := c.ChosenContext()
			if err != nil {
				c.Warn("%v", err)
			}
			if chosen != "" && chosen != remote.Default && !slices.Contains(names, chosen) {
				names = append(names, chosen) // a path, or a context that is missing
			}
			l := ui.Listing{
				Fields: []string{"Name", "Current", "Operator", "Cluster", "Addresses", "Key", "Expires", "Error", "GuardDir", "SignKey"},
				Shown:  []string{"Name", "Operator", "Cluster", "Addresses", "Key", "Expires", "Error"},
				Key:    "Name",
			}
			var rows []ui.Row
			for _, name := range append([]string{remote.Default}, names...) {
				r := ui.Row{"Name": name, "Current": name == chosen, "Operator": "", "Cluster": "", "Addresses": "", "Key": "", "Expires": "",
					"Error": "", "GuardDir": "", "SignKey": ""}
				if name == chosen && !flags.Quiet && flags.Format == "" {
					r["Name"] = name + " *"
				}
				if name == remote.Default {
					r["Addresses"] = cmp.Or(c.Host, os.Getenv("WARDEN_HOST"), "unix://"+warden.DefaultSocket)
				} else if stored, err := folder.Read(name); err != nil {
					r["Error"] = err.Error()
				} else {
					r["Operator"], r["Cluster"], r["Addresses"] = stored.Operator, flags.ID(stored.ClusterID),
						strings.Join(stored.Endpoints(), ",")
					r["GuardDir"], r["SignKey"] = stored.GuardDir, stored.SignKey
					r["Key"], r["Expires"] = keyKind(stored.Static, stored.Issuer), ui.Moment(stored.Expires.UnixNano())
				}
				rows = append(rows, r)
			}
			l.Rows = ui.RowsOf(rows)
			return flags.Print(c, l)
		},
	}
	cmd.Flags().StringVar(&flags.Format, "format", "",
		"format the output with a Go `TEMPLATE`, such as \"table {{.Name}}\\t{{.Current}}\", or as \"json\"")
	cmd.Flags().BoolVarP(&flags.Quiet, "quiet", "q", false, "print only names")
	cmd.Flags().BoolVar(&flags.NoTrunc, "no-trunc", false, "do not shorten IDs, and keep each row on one line")
	return cmd
}

func contextUseCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:               "use CONTEXT",
		Short:             "Make a context the current one",
		Example:           "  wardenctl context use prod\n  wardenctl context use default",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: cli.ContextNames(1, remote.Default),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := remote.UserFolder().Use(args[0]); err != nil {
				return err
			}
			c.Println(args[0])
			fmt.Fprintf(c.Stderr, "Current context is now %q.\n", args[0])
			warnOfOverride(c, args[0])
			return nil
		},
	}
}

func contextShowCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:     "show",
		Short:   "Print the name of the context that commands use",
		Example: "  wardenctl context show",
		Args:    opt.Takes(0, 0),
		RunE: func(*cobra.Command, []string) error {
			chosen, err := c.ChosenContext()
			if err == nil {
				c.Println(ui.Clean(chosen))
			}
			return err
		},
	}
}

func contextRemoveCommand(c *cli.Run) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:     "rm CONTEXT...",
		Aliases: []string{"remove"},
		Short:   "Remove contexts and their keys from this machine",
		Long: `Remove contexts and their keys from this machine. To use such a cluster again, you need a new invitation. The
cluster keeps its record of a key until the key expires, or until an admin removes it with "wardenctl operator update --key-rm".`,
		Example:           "  wardenctl context rm test\n  wardenctl context rm --force prod",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: cli.ContextNames(-1),
		RunE: func(cmd *cobra.Command, args []string) error {
			folder := remote.UserFolder()
			return c.Each(args, func(name string) (string, error) {
				current, _ := folder.Current()
				if _, unusable := folder.Read(name); name == current && unusable == nil && !force {
					return "", warden.Hint(warden.Errorf(warden.CodeInUse, "removing context "+name, "it is the current context"),
						"choose another with `wardenctl context use`, or add --force, after which commands use the context default")
				}
				return name, folder.Remove(cmd.Context(), name)
			})
		},
	}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "remove the current context, too")
	return cmd
}

func contextExportCommand(c *cli.Run) *cobra.Command {
	var (
		docker bool
		ttl    time.Duration
	)
	cmd := &cobra.Command{
		Use:   "export [flags] CONTEXT [FILE|FOLDER|-]",
		Short: "Write a context to a file for CI, or to a folder for Docker's clients",
		Long: `Write a context with a static key to a file, for CI. FILE is CONTEXT.json by default, and "-" is standard output.
The file holds the key: whoever reads it can act as the operator. To use the file, set WARDEN_CONTEXT to its path.

A static key comes from "wardenctl operator invite --static". Other keys cannot be written to a file: they are replaced every day,
so a copy would stop working and raise an alarm.

With --docker, the command writes ca.pem, cert.pem and key.pem to FOLDER, by default CONTEXT-docker, and prints the variables with
which Docker's clients reach a manager's --docker-listen. A static key is written as it is. Otherwise the folder gets a key of its
own, which lives for up to 30 days and ends when the context's key is removed. Repeat the command to refresh the folder, also
after a manager was removed.`,
		Example: `  wardenctl context export ci
  WARDEN_CONTEXT=./ci.json wardenctl service ls
  wardenctl context export --docker prod ./prod-docker`,
		Args: opt.Takes(1, 2),
		ValidArgsFunction: func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(given) == 1 {
				return nil, opt.Files
			}
			return cli.ContextNames(1)(cmd, given, begun)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			switch err := remote.CheckName(args[0]); {
			case err != nil && !(docker && remote.IsPath(args[0])):
				return err
			case docker:
				return exportDocker(c, cmd, args, ttl)
			case ttl != 0:
				return opt.Usage(cmd, "--ttl needs --docker")
			}
			data, err := remote.UserFolder().Export(args[0])
			if err != nil {
				return err
			}
			path := append(args, args[0]+".json")[1]
			if path == "-" {
				_, err := c.Stdout.Write(data)
				return ui.WriteFailed(err)
			}
			if _, err := os.Lstat(path); err == nil {
				return warden.Hint(warden.Errorf(warden.CodeExists, "exporting context "+args[0], "%s exists", path),
					"name another file, or delete this one; \"-\" is standard output")
			}
			if err := durable.WriteFile(path, data, 0o600); err != nil {
				return err
			}
			fmt.Fprintf(c.Stderr, "Written to %s. The file holds the key: keep it secret.\n", ui.Clean(path))
			return nil
		},
	}
	cmd.Flags().BoolVar(&docker, "docker", false, "write a folder for DOCKER_CERT_PATH")
	opt.Var(cmd.Flags(), &ttl, "ttl", "duration", "lifetime of the folder's key (default: until the context's current key would expire)",
		opt.ParseDuration)
	return cmd
}

func contextImportCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "import CONTEXT FILE|-",
		Short: "Store an exported context on this machine",
		Long: `Store an exported context on this machine. FILE comes from "wardenctl context export", and "-" is standard input.
An imported context keeps its list of managers up to date; a file that WARDEN_CONTEXT names is never written.`,
		Example:           "  wardenctl context import ci ci.json\n  wardenctl --context ci service ls",
		Args:              opt.Takes(2, 2),
		ValidArgsFunction: opt.FileNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			data, err := c.ReadInput("reading the context", args[1], remote.FileMax)
			if err == nil {
				err = remote.UserFolder().Import(cmd.Context(), args[0], data)
			}
			if err == nil {
				c.Println(args[0])
			}
			return err
		},
	}
}

func contextUpdateCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "update [flags] CONTEXT",
		Short: "Store the guard folder and the signing key in a context",
		Long: `Store the paths of --guard-dir and --sign-key in a context, so that all its commands know which zones are guarded.
An empty value removes a setting. A new login keeps the settings, and an exported context contains them. In CI, set
WARDEN_GUARD_DIR and WARDEN_SIGN_KEY, which take precedence.

A wardenctl that does not know guarded zones refuses a context with a folder.`,
		Example: `  wardenctl context update --guard-dir ./charters --sign-key ~/.ssh/warden prod
  wardenctl context ls --format '{{.Name}} {{.GuardDir}} {{.SignKey}}'`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: cli.ContextNames(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var dir, key *string
			if cmd.Flags().Changed("guard-dir") {
				dir = new(opt.AbsolutePath(c.Signing.Dir))
				if _, err := signer.Open(*dir); *dir != "" && err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("sign-key") {
				if err := cli.CheckKeyPath(c.Signing.KeyPath); err != nil {
					return err
				}
				key = new(opt.AbsolutePath(c.Signing.KeyPath))
				if _, err := os.Stat(*key); *key != "" && err != nil {
					return warden.Recode(warden.CodeNotFound, "reading --sign-key", err)
				}
			}
			if dir == nil && key == nil {
				return opt.Usage(cmd, "nothing to change: give --guard-dir or --sign-key")
			}
			if err := remote.UserFolder().SetSigner(cmd.Context(), args[0], dir, key); err != nil {
				return err
			}
			c.Println(args[0])
			return nil
		},
	}
}
