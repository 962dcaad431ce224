package ca

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
)

// This file has the commands that change the company CA. The managers write their reports.

// changeCompany sends a change of the company CA, prints its warnings, and returns its notes.
func changeCompany(ctx context.Context, c *cli.Run, d *cli.Daemon, change *api.CompanyChange) (notes []string, err error) {
	// All changes use one method, and a job may give "csr" and "install" the same --request-id.
	reply, err := d.Control.UpdateCluster(cli.ByContent(ctx), &api.UpdateClusterRequest{CompanyCa: change})
	return reply.GetNotes(), c.Outcome(reply, err)
}

// reportCompanyChange is like changeCompany, but prints the notes as the command's output.
func reportCompanyChange(ctx context.Context, c *cli.Run, d *cli.Daemon, change *api.CompanyChange) error {
	notes, err := changeCompany(ctx, c, d, change)
	for _, note := range notes {
		c.Println(ui.Clean(note))
	}
	return err
}

func companyCSRCommand(c *cli.Run) *cobra.Command {
	limits := &api.CompanyLimits{}
	cmd := &cobra.Command{
		Use:   "csr",
		Short: "Print the request for a company CA",
		Long: `Print the certificate signing request (CSR) of the next company CA in PEM format. Its key stays in the cluster. Have
your company's CA sign it with the extensions that it asks for, and then run "wardenctl identity company install".

The extensions limit the CA to the domains of --dns and all names below them. Without --client-auth, they allow only server
certificates. Without --dns, the command asks for the same as the previous request, which renews the CA.

Nothing changes for tasks until the installation. The command prints the same request until that request ends: with an installation, a
request for other limits, "identity company rm", the removal of a manager, or a restore.`,
		Example: "  wardenctl identity company csr --dns shop.example.org > company.csr\n  wardenctl identity company csr > renewal.csr",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			notes, err := changeCompany(ctx, c, d, &api.CompanyChange{Of: &api.CompanyChange_Request{Request: limits}})
			if err != nil {
				return err
			}
			st, err := d.Control.IdentityStatus(ctx, &api.IdentityStatusRequest{})
			if err != nil {
				return err
			}
			request := st.GetCompanyCa().GetRequest()
			if request == nil {
				return warden.Hint(warden.Errorf(warden.CodeConflict, "requesting a company CA", "another command has ended the request"),
					"see `wardenctl identity company`. For a new CSR, run the command with another --request-id, or without that flag")
			}
			if err := writePEM(c, "CERTIFICATE REQUEST", request.GetCsr()); err != nil {
				return err
			}
			for _, note := range notes {
				c.Note("%s", note)
			}
			return nil
		}),
	}
	cmd.Flags().StringSliceVar(&limits.Domains, "dns", nil,
		"a `DOMAIN` that the CA may certify, with all names below it; may be repeated (default: those of the previous request)")
	cmd.Flags().BoolVar(&limits.ClientAuth, "client-auth", false,
		"let tasks use the certificates as clients too; unsafe if a server of the company uses a common name as the user name")
	return cmd
}

func companyInstallCommand(c *cli.Run) *cobra.Command {
	var overlap *int64
	cmd := &cobra.Command{
		Use:   "install FILE...",
		Short: "Install the company CA that your company has signed",
		Long: `Install the certificate for the request of "wardenctl identity company csr". The files contain it and the CAs above it,
in any order, as PEM, DER or PKCS #7 (.p7b). "-" reads standard input. In a renewal, you can leave out the CAs that have not changed.

The command refuses a CA that is wider than requested, and a chain that forbids the tasks' certificates. The tasks get their
certificates from the new CA at once, or when --overlap has passed.

Clients that check revocation need the new CA's list before it signs. Give them time with --overlap, and hand them the output of
"wardenctl identity company crl". To end the overlap early, run the command again without --overlap.`,
		Example: `  wardenctl identity company install signed.pem chain.pem
  wardenctl identity company install --overlap 24h certnew.p7b
  wardenctl identity company csr | ./sign.sh | wardenctl identity company install -`,
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: opt.FileNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			// The files are read first, so that the wait for a signer does not count against
			// --timeout.
			certs, err := readCertificatesWith(c.ReadInput, args)
			if err != nil {
				return err
			}
			install := &api.CompanyInstall{}
			if overlap != nil {
				install.OverlapNs = *overlap
			}
			for _, cert := range certs {
				install.Certs = append(install.Certs, cert.Raw)
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				return reportCompanyChange(ctx, c, d, &api.CompanyChange{Of: &api.CompanyChange_Install{Install: install}})
			})(cmd, args)
		},
	}
	opt.Var(cmd.Flags(), &overlap, "overlap", "duration", "how long the earlier CA keeps signing, from 0 to 90d (default 0)", parseOverlap)
	return cmd
}

func companyRevokedCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoked SERIAL",
		Short: "Confirm that your company has revoked an earlier company CA",
		Long: `Take an earlier company CA off the list of what a thief can use. Run the command after your company has revoked that CA.
Warden does not verify the revocation. It records your confirmation in the audit log.

"wardenctl identity company" shows the serials. The CA that signs must be replaced or removed first.`,
		Example: "  wardenctl identity company revoked 5A1F09C3",
		Args:    opt.Takes(1, 1),
		ValidArgsFunction: c.Completing(func(ctx context.Context, d *cli.Daemon, _ string) (serials []string) {
			// An error means no completions.
			st, _ := d.Control.IdentityStatus(ctx, &api.IdentityStatusRequest{})
			signing := st.GetCompanyCa().Signing(time.Now().UnixNano())
			for _, issuer := range st.GetCompanyCa().GetIssuers() {
				if issuer != signing {
					serials = append(serials, issuer.GetSerial())
				}
			}
			return serials
		}),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		if strings.TrimSpace(args[0]) == "" {
			return opt.Usage(cmd, "the serial is empty")
		}
		return reportCompanyChange(ctx, c, d, &api.CompanyChange{Of: &api.CompanyChange_Revoked{Revoked: args[0]}})
	})
	return cmd
}

func companyRemoveCommand(c *cli.Run) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rm",
		Aliases: []string{"remove"},
		Short:   "Stop giving tasks company certificates",
		Long: `Destroy the key of the company CA, and drop a request that waits. Tasks lose their company certificates, and a program
whose settings name those files cannot start any more. SVIDs do not change. Only a new CA from your company undoes this.

If services have company certificates, the command names them and asks first. Without a terminal, it then needs --yes.

The CA stays listed until it expires or "wardenctl identity company revoked" names it, because backups may have its key.`,
		Example: "  wardenctl identity company rm",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			st, err := identityStatus(ctx, d)
			if err != nil {
				return err
			}
			if err := askAboutServices(ctx, c, st.GetCompanyServices()); err != nil {
				return err
			}
			return reportCompanyChange(ctx, c, d, &api.CompanyChange{Of: &api.CompanyChange_Remove{Remove: true}})
		}),
	}
	c.YesFlag(cmd, "do not ask before services lose their company certificates")
	return cmd
}

// askAboutServices asks whether the services may lose their company certificates.
func askAboutServices(ctx context.Context, c *cli.Run, services []string) error {
	if len(services) == 0 || c.Signing.Yes {
		return nil
	}
	c.Warn("these services would lose company.pem, company-combined.pem and company.p12: %s", namelist.Some(services, 10))
	if err := c.NeedsAnswer(); err != nil {
		return err
	}
	defer c.Signing.Deadline.Pause()()
	return c.Confirm(ctx, "Destroy the key of the company CA?")
}
