package main

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"io"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
)

func crlCommand(c *cli) *cobra.Command {
	var root, der bool
	cmd := &cobra.Command{
		Use:   "crl",
		Short: "Print the certificate revocation lists for programs outside the cluster",
		Long: `Print the certificate revocation lists of the cluster in PEM format: the issuing CA's, with the certificates of removed nodes, and the root CA's, with
issuing CAs that were replaced. They are for programs outside the cluster that accept certificates of its nodes; Warden itself refuses a removed node at once.

A list is good for a day. Fetch it more often, or have managers serve it: "warden run --crl".`,
		Example: "  wardenctl swarm ca crl > warden.crl\n  wardenctl swarm ca crl --der --root > root.crl",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			if err := d.needs(ctx, warden.ServingVersion, "revocation lists"); err != nil {
				return err
			}
			for _, of := range []bool{false, true} {
				if (root || der) && of != root {
					continue
				}
				list, err := d.revocationList(ctx, of)
				if of && !root && warden.CodeOf(api.FromError(err)) == warden.CodeUnsupported {
					c.warn("the root CA's list is missing: %v", api.FromError(err))
					continue
				}
				if err != nil {
					return err
				}
				if !der {
					list = pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list})
				}
				if _, err := c.stdout.Write(list); err != nil {
					return writeFailed(err)
				}
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&root, "root", false, "only the root CA's list")
	cmd.Flags().BoolVar(&der, "der", false, "one list in DER: the issuing CA's, or with --root the root CA's")
	return cmd
}

// revocationList returns a list in DER.
func (d *daemon) revocationList(ctx context.Context, root bool) ([]byte, error) {
	parts, err := d.control.RevocationList(ctx, &api.RevocationListRequest{Root: root})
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
