package ca

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"encoding/pem"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

// crlFlags say which revocation lists `swarm ca crl` prints, and how.
type crlFlags struct{ root, der, cross bool }

func crlCommand(c *cli.Run) *cobra.Command {
	var show crlFlags
	var rootIn string
	files := KeyFiles{C: c}
	cmd := &cobra.Command{
		Use:   "crl",
		Short: "Print the certificate revocation lists for programs outside the cluster",
		Long: `Print the certificate revocation lists of the cluster in PEM format: the issuing CA's, with the certificates of
removed nodes, and the root CA's, with issuing CAs that were replaced. They are for programs outside the cluster that accept
certificates of its nodes; Warden itself refuses a removed node at once. During a root rotation, the last list of the old root
follows.

A list is good for a day. Fetch it more often, or have managers serve it: "warden run --crl".

The list of an offline root is good for a year. Each command that has the root key signs it, and the cluster stores it. --root-in
renews only that list. "wardenctl swarm ca --status" shows when it ends, and "wardenctl status" reminds you 30 days before.`,
		Example: `  wardenctl swarm ca crl > warden.crl
  wardenctl swarm ca crl --der --root > root.crl
  wardenctl swarm ca crl --root-in root-key.pem > warden.crl`,
		Args: opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			defer files.Wipe()
			if err := files.Prepare(cmd); err != nil {
				return err
			}
			var key crypto.Signer
			if rootIn != "" {
				if key, err = files.readKey(cmd.Context(), rootIn); err != nil {
					return err
				}
			} else if cmd.Flags().Changed("passphrase-file") {
				return opt.Usage(cmd, "--passphrase-file needs --root-in")
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				if key != nil {
					if err := renewRootList(ctx, d, key, rootIn); err != nil {
						return err
					}
				}
				return writeLists(ctx, c, d, show, key != nil)
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&show.root, "root", false, "only the root CA's list")
	flags.BoolVar(&show.der, "der", false, "one list in DER: the issuing CA's, or with --root the root CA's")
	flags.BoolVar(&show.cross, "cross-signed", false,
		"the last list of the previous root in place of the root CA's, for programs that trust only that root")
	flags.StringVar(&rootIn, "root-in", "", "first sign a new list of the root CA with the offline root key in this `FILE`")
	files.addPassphrase(cmd)
	cmd.MarkFlagsMutuallyExclusive("cross-signed", "root-in")
	return cmd
}

// writeLists prints the lists that the flags ask for. The argument signed says that this command
// has just signed the root's list.
func writeLists(ctx context.Context, c *cli.Run, d *cli.Daemon, show crlFlags, signed bool) error {
	now, err := d.Cluster(ctx)
	if err != nil {
		return err
	}
	var lists [][]byte
	if !show.root {
		list, err := revocationList(ctx, d, false)
		if err != nil {
			return err
		}
		lists = append(lists, list)
	}
	switch last := now.GetCrossCrl(); {
	case show.der && !show.root:
		if signed {
			noteRootList(c, now, signed)
		}
	case show.cross && len(last) == 0:
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "",
			"no earlier root has cross-signed the present issuing CA and signed a last revocation list"),
			"give programs outside the cluster the present root: `wardenctl swarm ca`")
	case show.cross:
		lists = append(lists, last)
	default:
		list, err := revocationList(ctx, d, true)
		switch refusal := api.FromError(err); {
		case err == nil:
			lists = append(lists, list)
			noteRootList(c, now, signed)
		case show.root || warden.CodeOf(refusal) != warden.CodeUnsupported:
			return err
		default:
			c.Warn("the root CA's list is missing: %v; %s", refusal, cmp.Or(warden.HintOf(refusal), "sign the list where the root key is"))
		}
		// Include the old root's list, because `swarm ca` prints the old root during a rotation.
		if len(last) > 0 && !show.root && now.GetRootRotation().UnderWay() {
			lists = append(lists, last)
		}
	}
	for _, list := range lists {
		if !show.der {
			list = pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})
		}
		if _, err := c.Stdout.Write(list); err != nil {
			return ui.WriteFailed(err)
		}
	}
	return nil
}

// revocationList returns a list in DER.
func revocationList(ctx context.Context, d *cli.Daemon, root bool) ([]byte, error) {
	parts, err := d.Control.RevocationList(ctx, &api.RevocationListRequest{Root: root})
	if err != nil {
		return nil, err
	}
	var all bytes.Buffer
	for {
		part, err := parts.Recv()
		if errors.Is(err, io.EOF) {
			return all.Bytes(), nil
		}
		if err != nil {
			return nil, err
		}
		all.Write(part.Data)
	}
}
