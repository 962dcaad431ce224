// Package ca has the commands "swarm ca" for the CA of nodes, and "identity" for the CA of
// workloads.
package ca

import (
	"context"
	"encoding/pem"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func Command(c *cli.Run) *cobra.Command {
	var rotate, issuing, status, cross bool
	r := &rotation{c: c, files: KeyFiles{C: c}}
	var format string
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Print the root certificate, or rotate the root or the issuing CA",
		Long: `Print the root certificate of the cluster in PEM format. During a rotation, the old root follows it. If the root is
an intermediate CA, the CAs above it come last: OpenSSL needs them.

--rotate replaces the root. Every node gets a new certificate for a new key; sessions and tasks continue. Both roots are trusted
until all nodes have followed, or until the deadline. Then the old root leaves, and with it the join tokens that name it. Other
flags say where the new root key is:

  none, or --store-root-key        a new key in the replicated state
  --ca-cert FILE --ca-key FILE     your CA, with its key in the replicated state
  --root-out FILE                  a new key that is in this file only, sealed with a passphrase
  --root-kms URI [--ca-cert FILE]  a key in an HSM, which is created if it does not exist

--root-in FILE brings the present root key back from its file. Alone, it keeps that root and signs a new issuing CA. Beside
--root-out, it cross-signs. An offline root key also signs its revocation list each time: see "wardenctl swarm ca crl --help".

# Rotation
--rotate-issuing creates a new issuing CA under the same root. Every node then gets a new certificate, and join tokens stay valid.
A certificate of the old issuing CA is accepted only with a key that the cluster has on record, so a stolen key of the old CA
cannot create nodes.`,
		Example: `  wardenctl swarm ca > root.pem
  wardenctl swarm ca --rotate --deadline 2h --on-deadline expel
  wardenctl swarm ca --status
  wardenctl swarm ca --rotate --root-in root-key.pem`,
		Args: opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, name := range []string{"ca-cert", "ca-key", "root-out", "root-kms", "store-root-key", "deadline", "on-deadline",
				"detach", "quiet", "root-in", "passphrase-file"} {
				if cmd.Flags().Changed(name) && !rotate && !(issuing && (name == "root-in" || name == "passphrase-file")) {
					return opt.Usage(cmd, "--%s needs --rotate", name)
				}
			}
			if format != "" && !status {
				return opt.Usage(cmd, "--format needs --status")
			}
			if rotate || cmd.Flags().Changed("root-in") {
				return r.rotate(cmd)
			}
			return c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				if issuing {
					if _, err := d.Control.RotateIssuing(ctx, &api.RotateIssuingRequest{}); err != nil {
						return err
					}
				}
				now, err := d.Cluster(ctx)
				switch {
				case err != nil:
					return err
				case issuing:
					return writeIssuing(c, now)
				case status:
					return writeCAStatus(ctx, c, d, now, format)
				case cross:
					return writeCross(c, now)
				}
				return writeRoots(c, now)
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&rotate, "rotate", false, "replace the root CA; every node then gets a new certificate")
	flags.BoolVar(&issuing, "rotate-issuing", false, "create a new issuing CA; every node then gets a new certificate")
	flags.BoolVar(&status, "status", false, "show the CA, its rotation, and the state and last error of each node")
	flags.BoolVar(&cross, "cross-signed", false,
		"print the issuing CA as the previous root has signed it, for programs that trust only that root")
	flags.StringVar(&r.caCert, "ca-cert", "", "`FILE` with the certificate of the new root, and those of any CAs above it")
	flags.StringVar(&r.caKey, "ca-key", "", "`FILE` with the key of --ca-cert")
	flags.StringVar(&r.rootIn, "root-in", "", "`FILE` with the present root key, as --root-out wrote it")
	flags.BoolVar(&r.store, "store-root-key", false, "keep the new root key in the replicated state, although the present one is elsewhere")
	ui.FormatFlag(cmd, &format)
	flags.Lookup("format").Usage += " (with --status)"
	r.files.Add(cmd)
	r.add(cmd)
	cmd.MarkFlagsMutuallyExclusive("rotate", "rotate-issuing", "status", "cross-signed")
	cmd.MarkFlagsMutuallyExclusive("ca-key", "root-out", "root-kms", "store-root-key")
	cmd.MarkFlagsMutuallyExclusive("ca-key", "root-in", "root-kms", "store-root-key")
	cmd.AddCommand(crlCommand(c), caCSRCommand(c), installCommand(c))
	return cmd
}

func writePEM(c *cli.Run, kind string, der []byte) error {
	return ui.WriteFailed(pem.Encode(c.Stdout, &pem.Block{Type: kind, Bytes: der}))
}

func writeCross(c *cli.Run, now *api.Cluster) error {
	if len(now.GetCrossCert()) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "no earlier root has signed the present issuing CA"),
			"give programs outside the cluster the present root: `wardenctl swarm ca`")
	}
	return writePEM(c, "CERTIFICATE", now.GetCrossCert())
}

func writeIssuing(c *cli.Run, now *api.Cluster) error {
	return c.Printf("The issuing CA has generation %d. Every node gets a new certificate; "+
		"\"wardenctl status\" counts the nodes that still have the old one.\n", now.GetIssuingGeneration())
}
