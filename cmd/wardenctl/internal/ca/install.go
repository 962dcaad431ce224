package ca

import (
	"bytes"
	"context"
	"crypto/x509"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
)

func caCSRCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "csr",
		Short: "Print the request for an issuing CA under the CA of your organisation",
		Long: `Print the certificate signing request (CSR) of the cluster's next issuing CA in PEM format. Its key stays in the
cluster. Have your CA sign it with the extensions that it asks for, and then run "wardenctl swarm ca install".

The extensions constrain the DNS names, addresses and URIs that the issuing CA can certify, but not common names. So use a CA that
no program trusts for logins by common name. The issuing CA signs the certificates of nodes, and never those of tasks.

Nothing changes until then. The command prints the same request until its certificate is installed or a manager is removed.`,
		Example: "  wardenctl swarm ca csr > issuing.csr",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			now, err := requestIssuing(ctx, d)
			if err != nil {
				return err
			}
			return writePEM(c, "CERTIFICATE REQUEST", now.GetIssuingCsr())
		}),
	}
}

// requestIssuing returns the cluster's record with the CSR of its next issuing CA.
func requestIssuing(ctx context.Context, d *cli.Daemon) (*api.Cluster, error) {
	if _, err := d.Control.RequestIssuing(ctx, &api.RequestIssuingRequest{}); err != nil {
		return nil, err
	}
	now, err := d.Cluster(ctx)
	if err == nil && len(now.GetIssuingCsr()) == 0 {
		err = warden.Hint(warden.Errorf(warden.CodeConflict, "creating the CSR of an issuing CA",
			"another command has changed the CA meanwhile"), "see `wardenctl swarm ca --status`")
	}
	return now, err
}

func installCommand(c *cli.Run) *cobra.Command {
	r := &rotation{c: c}
	cmd := &cobra.Command{
		Use:   "install FILE...",
		Short: "Install the issuing CA that the CA of your organisation has signed",
		Long: `Install the certificate for the request of "wardenctl swarm ca csr". The files contain it and the certificate of
the CA that has signed it, in any order. That CA becomes the root of the cluster by a rotation, as with "wardenctl swarm ca
--rotate". If it is the root already, you can leave it out.

If that CA is an intermediate CA, add all CAs above it. The cluster does not trust them, but it refuses a chain that they forbid,
and "wardenctl swarm ca" prints them. To add them later, run the command again with the same issuing CA.`,
		Example: "  wardenctl swarm ca install issuing.pem our-ca.pem",
		Args:    opt.Takes(1, -1),
		RunE: func(cmd *cobra.Command, args []string) error {
			chain, err := readCertificates(args...)
			if err == nil {
				chain, err = ca.SortChain(chain, time.Now())
			}
			if err != nil {
				return err
			}
			return r.run(cmd, func(ctx context.Context, d *cli.Daemon, before *api.Cluster) error {
				if len(chain) == 1 {
					root, err := x509.ParseCertificate(before.GetRootCert())
					if err != nil || !bytes.Equal(chain[0].RawIssuer, root.RawSubject) {
						return warden.Hint(warden.Errorf(warden.CodeInvalid, "installing the issuing CA", "there is only the certificate %q",
							warden.Clip(chain[0].Subject.CommonName)),
							"give both the issuing CA and the CA that has signed it")
					}
					chain = append(chain, root)
				} else {
					r.request.RootChain = rootChain(chain[2:])
				}
				r.request.Place, r.request.IssuingCert, r.request.RootCert = api.RootPlace_ROOT_PLACE_ORGANISATION, chain[0].Raw, chain[1].Raw
				// The existing offline root signed the certificate on another host.
				if bytes.Equal(chain[1].Raw, before.GetRootCert()) && before.GetRootPlace() == api.RootPlace_ROOT_PLACE_FILE {
					r.request.Place = api.RootPlace_ROOT_PLACE_FILE
				}
				return r.send(ctx, d)
			})
		},
	}
	r.add(cmd)
	return cmd
}
