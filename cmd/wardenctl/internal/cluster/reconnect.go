package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/discovery"
	"warden/internal/shellword"
)

func reconnectCommand(c *cli.Run) *cobra.Command {
	var pinText string
	var pin []byte
	cmd := &cobra.Command{
		Use:   "reconnect [--manager-pin PIN] ADDR",
		Short: "Give this node the address of a manager after all managers have moved",
		Long: `Give this node the address of a manager after all managers have moved.

This is needed only if the IP addresses of all managers have changed at once. Run the command on managers first, until they have a
leader again, then on each worker that does not reconnect. The node accepts only a manager that it knows and that proves its key.
That manager tells the node the other addresses. A daemon that runs with --discovery finds the managers by itself.

If all managers were replaced while the node was off, it knows none of them. "wardenctl swarm reconnect-command" on a present
manager prints this command with --manager-pin, which makes the node accept that manager.

After a restore, the command may fail with [wrong-key] for 10 minutes. The node goes on trying by itself.

# After a restore
A manager that was restored from a backup has a new key, which the node accepts ` + ui.Span(warden.PinStale) + ` after its last contact with a
manager. Until then the command fails with [wrong-key], but you need not repeat it: the node keeps the address, also over a restart,
and goes on trying by itself. The node also keeps trying an address at which nothing answers yet. "wardenctl status" on the node
shows what it waits for. With --manager-pin, the node accepts the manager at once, and does not keep the address if the command fails.

` + cli.AddressForms,
		Example: `  wardenctl swarm reconnect 192.0.2.9
  wardenctl swarm reconnect manager-2.example:2377
  wardenctl swarm reconnect dns://managers.example.com`,
		Args: func(cmd *cobra.Command, args []string) (err error) {
			pin, err = hex.DecodeString(pinText)
			if cmd.Flags().Changed("manager-pin") && (err != nil || len(pin) != sha256.Size) {
				return opt.Usage(cmd, "--manager-pin needs the 64 hexadecimal digits that `wardenctl swarm reconnect-command` prints on a manager")
			}
			return opt.Takes(1, 1)(cmd, args)
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			addresses, err := c.FindManagers(ctx, args)
			if err != nil {
				return err
			}
			reply, failures := discovery.First(ctx, addresses, func(ctx context.Context, address string) (*api.ReconnectReply, error) {
				return d.Local.Reconnect(ctx, &api.ReconnectRequest{Address: address, ManagerPin: pin})
			}, func(error) bool { return false })
			if failures != nil { // A host that has answered says more than a host that is down.
				return failures[max(0, slices.IndexFunc(failures, func(err error) bool { return !api.Transient(err) }))]
			}
			c.Printf("Connecting to manager %s at %s.\n", ui.Clean(reply.GetManagerId()), ui.Clean(reply.GetAddress()))
			return nil
		}),
	}
	cmd.Flags().StringVar(&pinText, "manager-pin", "", "accept only the manager whose key has this `PIN`, even if the node does not know it")
	return cmd
}

func printReconnectCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "reconnect-command",
		Short: "Print the command for a node that knows no present manager",
		Long: `Print the command for a node that was off while all managers were replaced. Run the printed command on that node.

The printed command has the address of the manager that answers, and the pin (a hash) of its key. The pin is no secret, but the node
obeys the manager that the pin names. Take the pin only from a manager that you trust, and do not use it after that manager's removal.`,
		Example: "  wardenctl swarm reconnect-command",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			info, err := d.Info(ctx)
			if err != nil {
				return err
			}
			// The list needs a leader, so a manager that has missed its removal prints nothing.
			own, err := cli.Listed(ctx, d, api.Kind_KIND_NODE, false, (*api.Object).GetNode, info.GetNodeId())
			switch {
			case warden.CodeOf(err) == warden.CodeNotFound:
				return warden.Hint(err, "either this manager was removed, or your roles do not show it: run this on another manager, or ask an admin")
			case err != nil:
				return err
			case len(own) != 1 || !isPlainWord(own[0].GetAddress()):
				return warden.Errorf(warden.CodeInvalid, "", "the record of this manager has no usable address")
			}
			return c.Printf("wardenctl swarm reconnect --manager-pin %x %s\n", own[0].GetKeyHash(), shellword.Quote(own[0].GetAddress()))
		}),
	}
}
