package ca

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/ca/pemfile"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/taskspec"
)

func identityIssueCommand(c *cli.Run) *cobra.Command {
	var (
		path string
		ttl  time.Duration
		dns  []string
		csr  *x509.CertificateRequest
	)
	cmd := &cobra.Command{
		Use:   "issue NAME --csr FILE",
		Short: "Sign a certificate for a host outside the cluster",
		Long: `Sign a certificate for spiffe://DOMAIN/external/NAME, and print it. With this certificate and "wardenctl identity
bundle", a host outside the cluster speaks mutual TLS with tasks.

Make the key and the CSR on that host:
	openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=host -keyout key.pem -out host.csr

Only the public key of the CSR is used. Nothing renews the certificate, and only a rotation of the CA invalidates the certificate
before its expiry. Only admins may issue certificates, and the audit log records each one.`,
		Example: `  wardenctl identity issue billing --csr host.csr > svid.pem
  wardenctl identity issue db --csr - --ttl 90d --dns db.example.org < db.csr`,
		Args: opt.Takes(1, 1),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			if path == "" {
				return opt.Usage(cmd, "--csr is missing: name the file with the host's certificate signing request")
			}
			for i, name := range dns {
				dns[i] = taskspec.DNSName(name)
			}
			csr, err = readCSR(&c.Console, path)
			return err
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			reply, err := d.Control.IssueIdentity(ctx, &api.IssueIdentityRequest{Name: args[0], Csr: csr.Raw, TtlNs: int64(ttl), DnsNames: dns})
			if err != nil {
				return err
			}
			cert, err := x509.ParseCertificate(reply.GetCert())
			if err != nil {
				return warden.Recode(warden.CodeCorrupt, "reading the manager's reply", err)
			}
			c.WarnAll(reply.GetWarnings())
			warnOfDroppedNames(&c.Console, csr, cert)
			for _, id := range cert.URIs {
				c.Note("the certificate of %s is valid until %s", id.String(), warden.FormatTime(cert.NotAfter))
			}
			return writePEM(c, "CERTIFICATE", cert.Raw)
		}),
	}
	cmd.Flags().StringVar(&path, "csr", "", "`FILE` with the certificate signing request in PEM or DER, or - for standard input")
	opt.Var(cmd.Flags(), &ttl, "ttl", "duration", "lifetime of the certificate, at most 366d (default 30d)", opt.ParseDuration)
	cmd.Flags().StringSliceVar(&dns, "dns", nil, "DNS `NAME` of the host, for clients that do not read SPIFFE IDs (repeatable)")
	return cmd
}

// readCSR reads the CSR in a file, or on standard input if path is "-". The CSR is parsed here, so
// that a private key in the file never leaves this machine.
func readCSR(c *ui.Console, path string) (csr *x509.CertificateRequest, err error) {
	const op = "reading the CSR"
	data, err := c.ReadInput(op, path, pemfile.BytesMax)
	if err != nil {
		return nil, err
	}
	defer clear(data)
	if path == "-" {
		path = "standard input"
	}
	csr, err = pemfile.Request(data)
	return csr, warden.Wrap(op+" from "+path, err)
}

// warnOfDroppedNames warns of each name that the CSR asks for and that the certificate lacks.
func warnOfDroppedNames(c *ui.Console, csr *x509.CertificateRequest, cert *x509.Certificate) {
	for _, name := range csr.DNSNames {
		if cert.VerifyHostname(name) != nil {
			c.Warn("the certificate lacks the CSR's DNS name %s: only the names of --dns count", name)
		}
	}
	for _, address := range csr.IPAddresses {
		c.Warn("the certificate lacks the CSR's IP address %s: only the names of --dns count", address)
	}
}
