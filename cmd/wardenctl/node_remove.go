package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/clusterhealth"
)

// removeFlags are those of "node rm".
type removeFlags struct{ force, compromised, rotate, generate, dryRun bool }

func nodeRemoveCommand(c *cli) *cobra.Command {
	var f removeFlags
	cmd := &cobra.Command{
		Use:     "rm NODE...",
		Aliases: []string{"remove"},
		Short:   "Remove nodes permanently",
		Long: `Remove nodes permanently. Every manager closes the node's connections, and its tasks run elsewhere. The ID and the keys of a removed node are
never accepted again.

The volumes of the node are abandoned, and their data stays on that host. The command names each service that loses a volume. At a terminal it
asks first, unless you pass --yes or --compromised.

The removal of a node that is or was a manager replaces the keys that it knew, and revokes all tokens. Each folder for Docker's clients then
needs a new export. The command first names the operators who have such folders, and asks in the same way. --dry-run only shows what would stop.

A node that is not down is removed only with --force. Join tokens stay valid, and a warning names those with which the host could join again.

--compromised implies --force and assumes that an attacker knows the node's keys and everything that it held. It revokes every join token that
the host can have. It lists every secret version that the node was ever assigned, the host's other credentials, what Warden has done, and what
you have to do. An admin can also pass it for a node that was removed earlier.

--rotate then sets a new value for each secret whose current value the node had; for a removed manager these are all secrets. The leader
replaces the values of generated secrets, which needs no terminal. For each other secret, the command asks for the value without showing it.
If the answer is empty, the command creates a random value. With --generate, the command creates all these values without
asking. A random value has 32 bytes, written as base64url text, and is not shown. Services that follow these secrets replace their tasks.`,
		Example: `  wardenctl node rm worker-3
  wardenctl node rm --dry-run manager-3
  wardenctl node rm --force --compromised worker-2
  wardenctl node rm --compromised --rotate --generate worker-2`,
		Args: takes(1, -1), ValidArgsFunction: names(c, api.Kind_KIND_NODE),
		RunE: func(cmd *cobra.Command, args []string) error { return removeNodes(c, cmd, args, &f) },
	}
	cmd.Flags().BoolVarP(&f.force, "force", "f", false, "remove the node even if it is not down")
	cmd.Flags().BoolVar(&f.compromised, "compromised", false, "assume that an attacker controls the node: revoke its tokens, and list what it had")
	cmd.Flags().BoolVar(&f.rotate, "rotate", false, "set new values for the secrets that it had (with --compromised)")
	cmd.Flags().BoolVar(&f.generate, "generate", false, "create random values instead of asking for them (with --rotate)")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "show what would stop working, but remove nothing")
	c.yesFlag(cmd, "do not ask about the node's volumes or about Docker folders")
	return cmd
}

// removeNodes first evicts all nodes, which protects the cluster, and then handles their secrets.
// It continues after a failure.
func removeNodes(c *cli, cmd *cobra.Command, args []string, f *removeFlags) error {
	switch {
	case f.rotate && !f.compromised:
		return usage(cmd, "--rotate requires --compromised")
	case f.generate && !f.rotate:
		return usage(cmd, "--generate requires --rotate")
	case f.dryRun:
		return c.reading(func(ctx context.Context, d *daemon, args []string) error {
			defer fmt.Fprintln(c.stdout, "Nothing was changed.")
			return c.each(args, func(ref string) (string, error) { return "", c.previewRemoval(ctx, d, ref, f.compromised) })
		})(cmd, args)
	case f.rotate && !f.generate && c.terminal() == nil:
		if err := mayRotateUnasked(c, cmd); err != nil {
			return err
		}
	}
	var evicted []*api.RemoveNodeReply
	err := c.with(func(ctx context.Context, d *daemon, args []string) error {
		return c.each(args, func(ref string) (string, error) {
			id, err := d.self(ctx, ref)
			if err == nil && d.remote != nil {
				err = d.remote.Avoid(ctx, id) // A manager cannot remove itself.
			}
			if err == nil && !f.compromised {
				err = c.askAboutVolumes(ctx, d, id, f.force)
			}
			if err == nil && !f.compromised {
				err = c.askAboutFolders(ctx, d, id, f.force)
			}
			if err != nil {
				return "", err
			}
			reply, err := d.control.RemoveNode(ctx, &api.RemoveNodeRequest{Reference: id, Force: f.force || f.compromised, Compromised: f.compromised})
			if err != nil {
				return "", err
			}
			evicted = append(evicted, reply)
			c.silent(reply.GetSilentManagers())
			for _, warning := range reply.GetWarnings() {
				c.warn("%s", clean(warning))
			}
			fmt.Fprintln(c.stdout, ref)
			return "", writeRemoval(c.stdout, reply, f.compromised, f.rotate)
		})
	})(cmd, args)
	if !f.rotate || len(evicted) == 0 {
		return err
	}
	if err != nil {
		c.warn("a node that was not removed may get the new values, so its removal needs --rotate too")
	}
	return join(err, rotateSeen(c, cmd, evicted, f.generate))
}

// writeRemoval prints the secrets and other credentials that a removed node held, the steps that
// were taken, and the steps that remain. It omits empty sections. If rotates is set, the command
// rotates the secrets itself, so that step is not listed.
func writeRemoval(w io.Writer, reply *api.RemoveNodeReply, compromised, rotates bool) error {
	name := fmt.Sprintf("%s (%s, %s)", clean(cmp.Or(reply.GetHostname(), reply.GetId())), shortID(reply.GetId()), reply.GetRole().Word())
	if compromised || len(reply.GetExposures()) > 0 || reply.GetAllSecrets() {
		fmt.Fprintf(w, "\nSecrets that %s had:\n", name)
		if reply.GetAllSecrets() {
			fmt.Fprintln(w, "  Every secret: a manager has the whole replicated state. Only guarded zones keep their secrets from managers.")
		}
		switch {
		case len(reply.GetExposures()) > 0 || reply.GetAllSecrets():
		case slices.ContainsFunc(reply.GetTodo(), func(step string) bool { return strings.HasPrefix(step, clusterhealth.AboutIncomplete) }):
			fmt.Fprintln(w, "  The cluster knows of none, but its records may be incomplete: see the steps below.")
		default:
			fmt.Fprintln(w, "  No secret was ever assigned to it.")
		}
		tw := tabwriter.NewWriter(w, 10, 1, 3, ' ', 0)
		if len(reply.GetExposures()) > 0 {
			fmt.Fprintln(tw, "  SECRET\tVERSION\tFIRST\tLAST")
		}
		for _, e := range reply.GetExposures() {
			fmt.Fprintf(tw, "  %s\t%d\t%s\t%s\n", clean(cmp.Or(e.GetSecretName(), e.GetSecretId())), e.GetVersion(), moment(e.GetFirstNs()), moment(e.GetLastNs()))
		}
		if err := tw.Flush(); err != nil {
			return writeFailed(err)
		}
		n := int(reply.GetOlderExposures())
		for _, e := range reply.GetExposures() {
			n += int(e.GetOlder())
		}
		if n > 0 {
			fmt.Fprintf(w, "  and %s of the secrets above\n", plural(n, "older version", "older versions"))
		}
	}
	var credentials []string
	for _, c := range reply.GetCredentials() {
		credentials = append(credentials, c.GetName()+": "+c.GetState())
	}
	writeLines(w, "\nOther credentials that its host had:", credentials)
	writeLines(w, "\nDone:", reply.GetDone())
	todo := reply.GetTodo()
	if rotates {
		todo = slices.DeleteFunc(slices.Clone(todo), func(line string) bool { return line == reply.GetSecretsTodo() })
	}
	writeLines(w, "\nTo do:", todo)
	return nil
}
