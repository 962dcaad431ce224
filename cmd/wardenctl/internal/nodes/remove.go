package nodes

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/cmd/wardenctl/internal/volumes"
	"warden/internal/namelist"
)

// removeFlags are those of "node rm".
type removeFlags struct{ force, compromised, rotate, generate, dryRun bool }

func removeCommand(c *cli.Run) *cobra.Command {
	var f removeFlags
	cmd := &cobra.Command{
		Use:     "rm NODE...",
		Aliases: []string{"remove"},
		Short:   "Remove nodes permanently",
		Long: `Remove nodes permanently. Every manager closes the node's connections, and its tasks run elsewhere. The ID and the
keys of a removed node are never accepted again.

The volumes of the node are abandoned, and their data stays on that host. The command names each service that loses a volume. At a
terminal it asks first, unless you pass --yes or --compromised.

The removal of a manager replaces the keys that it knew, and revokes all tokens.

For a stolen host, use --compromised. It revokes the host's join tokens, and lists the secrets that the node had and what you have
to do. With --rotate, it also sets new values. An outside system may still accept a stolen value, so "status" shows each one until
its step is done.

At a terminal, the report on a manager or a stolen host fits on one screen, and "node report" shows all of it. A pipe gets all of it
at once.

# Managers
The removal of a node that is or was a manager replaces the keys that it knew, and revokes all tokens. Each folder for Docker's
clients then needs a new export. The command first names the operators who have such folders, and asks in the same way. --dry-run
only shows what would stop.

# A node that still runs
A node that is not down is removed only with --force. Join tokens stay valid, and a warning names those with which the host could
join again.

# A stolen host
--compromised implies --force and assumes that an attacker knows the node's keys and everything that it held. It revokes every
join token that the host can have. It lists every secret version that the node was ever assigned, the host's other credentials,
what Warden has done, and what you have to do. An admin can also pass it for a node that was removed earlier.

--rotate then sets a new value for each secret whose current value the node had; for a removed manager these are all secrets. The
leader replaces the values of generated secrets, which needs no terminal. For each other secret, the command asks for the value
without showing it. An empty answer skips the secret, which keeps its stolen value, and the command exits with 3. The answer
"random" creates a random value. With --generate, the command creates all these values without asking. A random value has 32
bytes, written as base64url text, and is not shown. Services that follow these secrets replace their tasks. Change each value
where it is checked too, such as in the database. A random value suits only a secret that no outside system has issued. A secret
that holds PEM or a keystore never gets one: the command names that secret, and exits with 3.

For a secret that a job makes, --rotate starts a round and waits for it. A job with a seed runs twice, because the outside system accepts
the previous value for one more round. A secret that such a job uses, such as an admin's password, is only named, because a random
value would lock the job out.

After a rotation, an outside system may still accept the stolen value. With --compromised, the command therefore lists what a thief
can still use, with the steps to take. "status" shows each entry until its step is done. See "secret revoked".`,
		Example: `  wardenctl node rm worker-3
  wardenctl node rm --dry-run manager-3
  wardenctl node rm --force --compromised worker-2
  wardenctl node rm --compromised --rotate worker-2`,
		Args: opt.Takes(1, -1), ValidArgsFunction: c.Names(api.Kind_KIND_NODE),
		RunE: func(cmd *cobra.Command, args []string) error { return removeNodes(c, cmd, args, &f) },
	}
	cmd.Flags().BoolVarP(&f.force, "force", "f", false, "remove the node even if it is not down")
	cmd.Flags().BoolVar(&f.compromised, "compromised", false,
		"assume that an attacker controls the node: revoke its tokens, and list what it had")
	cmd.Flags().BoolVar(&f.rotate, "rotate", false, "set new values for the secrets that it had (with --compromised)")
	cmd.Flags().BoolVar(&f.generate, "generate", false, "create random values instead of asking for them (with --rotate)")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "show what would stop working, but remove nothing")
	c.YesFlag(cmd, "do not ask about the node's volumes or about Docker folders")
	return cmd
}

// removeNodes first evicts all nodes, which protects the cluster, and then handles their secrets.
// It continues after a failure.
func removeNodes(c *cli.Run, cmd *cobra.Command, args []string, f *removeFlags) error {
	switch {
	case f.rotate && !f.compromised:
		return opt.Usage(cmd, "--rotate requires --compromised")
	case f.generate && !f.rotate:
		return opt.Usage(cmd, "--generate requires --rotate")
	case f.dryRun:
		return c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) error {
			defer c.Println("Nothing was changed.")
			return c.Each(args, func(ref string) (string, error) { return "", previewRemoval(ctx, c, d, ref, f.compromised) })
		})(cmd, args)
	case f.rotate && !f.generate && c.Terminal() == nil:
		if err := mayRotateUnasked(c, cmd); err != nil {
			return err
		}
	}
	r := newReport(c, cmd, f.compromised)
	err := c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		var count managerCount
		defer func() { r.counted(count) }()
		return c.Each(args, func(ref string) (string, error) {
			id, err := d.Self(ctx, ref)
			if err == nil && d.Remote != nil {
				err = d.Remote.Avoid(ctx, id) // A manager cannot remove itself.
			}
			if err == nil && !f.compromised {
				err = volumes.AskAboutLosses(ctx, c, d, id, f.force)
			}
			if err == nil && !f.compromised {
				err = askAboutFolders(ctx, c, d, id, f.force)
			}
			if err != nil {
				return "", err
			}
			reply, err := d.Control.RemoveNode(ctx,
				&api.RemoveNodeRequest{Reference: id, Force: f.force || f.compromised, Compromised: f.compromised})
			if err != nil {
				return "", err
			}
			if reply.GetRole() == api.Role_ROLE_MANAGER {
				reply.Warnings = count.changed(reply.GetWarnings())
			}
			return "", r.removed(ref, reply, f.rotate)
		})
	})(cmd, args)
	if !f.compromised || len(r.nodes) == 0 {
		return ui.Join(err, r.end(nil))
	}
	if !f.rotate {
		if r.kept != nil {
			r.listSecrets() // Without the list, the summary refers to the full report.
		}
		r.printUsable()
		return ui.Join(err, r.end(nil))
	}
	if err != nil {
		c.Warn("a node that was not removed may get the new values, so its removal needs --rotate too")
	}
	if r.kept != nil {
		r.save(nil) // The terminal may close during a question. end reports a failure.
	}
	left := rotateSeen(r, f.generate)
	r.printUsable()
	if err == nil && left != nil {
		r.Note("the removal has succeeded, but the lists above and the errors below name work that is left. " +
			"docs/start/incident.md has the steps in order")
	}
	return ui.Join(err, r.end(left))
}

// WriteRemoval prints the secrets and other credentials that a removed node held, the steps that
// were taken, and the steps that remain. It omits empty sections. If rotates is set, the command
// handles the secrets and logins afterwards, so their steps are not listed.
func WriteRemoval(w io.Writer, reply *api.RemoveNodeReply, compromised, rotates bool) error {
	name := fmt.Sprintf("%s (%s, %s)", ui.Clean(cmp.Or(reply.GetHostname(), reply.GetId())), ui.ShortID(reply.GetId()), reply.GetRole().Word())
	if compromised || len(reply.GetExposures()) > 0 || reply.GetAllSecrets() {
		fmt.Fprintf(w, "\nSecrets that %s had:\n", name)
		if reply.GetAllSecrets() {
			fmt.Fprintln(w, "  Every secret: a manager has the whole replicated state. Only guarded zones keep their secrets from managers.")
		}
		switch {
		case len(reply.GetExposures()) > 0 || reply.GetAllSecrets():
		case slices.ContainsFunc(reply.GetTodo(), saysIncomplete):
			fmt.Fprintln(w, "  The cluster knows of none, but its records may be incomplete: see the steps below.")
		default:
			fmt.Fprintln(w, "  No secret was ever assigned to it.")
		}
		var table strings.Builder
		if len(reply.GetExposures()) > 0 {
			fmt.Fprintln(&table, "  SECRET\tVERSION\tFIRST\tLAST")
		}
		for _, e := range reply.GetExposures() {
			fmt.Fprintf(&table, "  %s\t%d\t%s\t%s\n", ui.Clean(cmp.Or(e.GetSecretName(), e.GetSecretId())), e.GetVersion(),
				ui.Moment(e.GetFirstNs()), ui.Moment(e.GetLastNs()))
		}
		if err := ui.WriteTable(w, table.String(), 10); err != nil {
			return err
		}
		n := int(reply.GetOlderExposures())
		for _, e := range reply.GetExposures() {
			n += int(e.GetOlder())
		}
		if n > 0 {
			fmt.Fprintf(w, "  and %s of the secrets above\n", namelist.Plural(n, "older version", "older versions"))
		}
	}
	var credentials []string
	for _, c := range reply.GetCredentials() {
		credentials = append(credentials, c.GetName()+": "+c.GetState())
	}
	ui.WriteLines(w, "\nOther credentials that its host had:", credentials)
	ui.WriteLines(w, "\nDone:", reply.GetDone())
	todo := reply.GetTodo()
	if rotates {
		todo = slices.DeleteFunc(slices.Clone(todo), func(line string) bool {
			return line == reply.GetSecretsTodo() || strings.HasPrefix(line, clusterhealth.AboutLogin)
		})
	}
	ui.WriteLines(w, "\nTo do:", todo)
	return nil
}

// stoppages lists what stops working when a node that is or was a manager is removed. folders is
// true if Docker folders may be among them. It reads the manager's own copy, and so needs no
// leader.
func stoppages(ctx context.Context, d *cli.Daemon, atTerminal bool) (lines []string, folders bool, err error) {
	clusters, err := cli.Listed(ctx, d, api.Kind_KIND_CLUSTER, true, (*api.Object).GetCluster)
	if err != nil || len(clusters) == 0 {
		return nil, false, err
	}
	cluster := clusters[0]
	if len(cluster.GetApiCaCert()) > 0 { // Without an API CA, no Docker client has credentials.
		operators, err := cli.Listed(ctx, d, api.Kind_KIND_OPERATOR, true, (*api.Object).GetOperator)
		if err != nil {
			return nil, false, err
		}
		lines = folderLines(cluster, operators, atTerminal, time.Now())
		folders = len(lines) > 0
	}
	lines = append(lines, "all join tokens and invitations, including the tokens of hosts that join by themselves")
	if cluster.GetWorkloadCa() != nil {
		lines = append(lines,
			"outside programs that talk to tasks with identities, unless they get the new output of `wardenctl identity bundle`")
	}
	if len(cluster.GetWorkloadCa().TokenKeys()) > 0 {
		lines = append(lines, "logins with the tokens of tasks, unless their verifiers get the new keys of `wardenctl identity publish`")
	}
	if len(cluster.GetAuditKeys()) > 0 {
		lines = append(lines, "auditors' checks of new audit records, until they have the new key from `wardenctl audit key`")
	}
	return lines, folders, nil
}

// folderLines names the Docker folders that stop working with the API CA. A static key may be in a
// folder or in a file such as CI's, and the cluster cannot tell which. A terminal therefore gets
// only the names of those operators who surely have a folder. Pure.
func folderLines(cluster *api.Cluster, operators []*api.Operator, atTerminal bool, now time.Time) (lines []string) {
	const head = "the Docker folders of these operators, until they run `wardenctl context export --docker CONTEXT FOLDER` again: "
	all := clusterhealth.FolderOwners(cluster, operators, now)
	sure := all
	if atTerminal {
		var exporters []*api.Operator
		for _, o := range operators {
			keys := slices.DeleteFunc(slices.Clone(o.GetKeys()), func(k *api.OperatorKey) bool { return k.GetParentId() == "" })
			exporters = append(exporters, &api.Operator{Name: o.GetName(), Keys: keys})
		}
		sure = clusterhealth.FolderOwners(cluster, exporters, now)
	}
	if sure != "" {
		lines = append(lines, head+sure)
	}
	if sure != all {
		lines = append(lines, "any folder that was exported with a static key, as for Prometheus")
	}
	return lines
}

func stoppagesHead(n *api.Node) string {
	return fmt.Sprintf("The removal of %s replaces the keys that it knew as a manager. These stop working:", ui.Clean(n.GetHostname()))
}

// askAboutFolders says what will stop if the removal breaks Docker folders, and asks at a terminal
// whether to go on. If the records cannot be read, the removal explains what is wrong.
func askAboutFolders(ctx context.Context, c *cli.Run, d *cli.Daemon, ref string, force bool) error {
	n, _, err := d.Node(ctx, ref, true)
	if err != nil || !n.GetWasManager() || !force && n.GetDesiredRole() == api.Role_ROLE_MANAGER {
		return nil
	}
	lines, folders, err := stoppages(ctx, d, ui.TerminalOf(c.Stderr) != nil)
	if err != nil || !folders {
		return nil
	}
	ui.WriteLines(c.Stderr, stoppagesHead(n), lines)
	defer c.Signing.Deadline.Pause()()
	return c.Confirm(ctx, "Remove the node now?")
}

// previewRemoval prints what would stop working if the node were removed. The client computes the
// preview from the cluster's records.
func previewRemoval(ctx context.Context, c *cli.Run, d *cli.Daemon, ref string, compromised bool) error {
	n, state, err := d.Node(ctx, ref, false)
	if err != nil {
		return err
	}
	var lines []string
	head := fmt.Sprintf("When %s is removed, these stop working:", ui.Clean(n.GetHostname()))
	switch {
	case n.GetWasManager():
		if lines, _, err = stoppages(ctx, d, ui.TerminalOf(c.Stdout.W) != nil); err != nil {
			return err
		}
		head = stoppagesHead(n)
	case compromised:
		lines = append(lines,
			fmt.Sprintf("the join tokens that its host can have, including all for a %s in zone %s", n.GetRole().Word(), n.GetZone()))
		if n.GetHadIdentity() {
			lines = append(lines,
				"outside programs that talk to tasks with identities, until they get the new output of `wardenctl identity bundle`")
		}
	}
	ui.WriteLines(c.Stdout, head, append(lines, "the node's own tasks"))
	ui.WriteLines(c.Stdout, "The node is down, and may still have these secrets:", state.GetKeptSecrets())
	losses, err := volumes.Losses(ctx, d, n)
	ui.WriteLines(c.Stdout, volumes.LossesHead(n), losses)
	return err
}
