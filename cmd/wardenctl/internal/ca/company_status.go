package ca

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/namelist"
)

// This file has the commands that show the company CA.

const howToRequest = "an admin begins with `wardenctl identity company csr --dns DOMAIN`"

func companyCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := opt.Group("company", "Show or change the CA whose certificates your company's clients trust",
		`  wardenctl identity company csr --dns shop.example.org > company.csr
  wardenctl identity company install signed.pem chain.pem
  wardenctl identity company
  wardenctl identity company --format json`,
		companyCSRCommand(c), companyInstallCommand(c), companyCRLCommand(c), companyRevokedCommand(c), companyRemoveCommand(c))
	cmd.Long = `Show the company CA, the services that use it, a request that waits, and the earlier CAs that are still valid.

A company CA is a constrained CA that your company signs. It gives a task a second certificate, /run/identity/company.pem, for
clients that trust only the company's root. The certificate has those names of the service's --identity-dns that both
its zone and the CA allow. SVIDs and their bundle do not change.

The command names only the services of your zones. Auditors and admins also see the request, and whether a key is exposed.`
	cmd.RunE = c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		st, err := identityStatus(ctx, d)
		if err != nil {
			return err
		}
		if format != "" {
			return ui.WriteObjects(c.Stdout, []dockerview.Object{companyView(st, time.Now())}, format)
		}
		return writeCompanyStatus(c.Stdout, st, time.Now())
	})
	ui.FormatFlag(cmd, &format)
	return cmd
}

func companyCRLCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "crl",
		Short: "Print the revocation lists of the company CAs",
		Long: `Print the certificate revocation lists of the company CAs in PEM format. A client that checks revocation for the whole
chain refuses a task's certificate without the list of its CA.

Each CA has one list, which is empty and valid for as long as the CA. The output has the lists of all CAs whose certificates tasks
may have, and that of a CA which waits for the end of an overlap. Fetch it after each installation.

"warden run --crl" serves the list of the signing CA as /company.crl, in DER.`,
		Example: "  wardenctl identity company crl > company.crl",
		Args:    opt.Takes(0, 0),
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			st, err := identityStatus(ctx, d)
			if err != nil {
				return err
			}
			listed := slices.DeleteFunc(st.GetCompanyCa().GetIssuers(), func(i *api.CompanyIssuer) bool { return len(i.GetCrl()) == 0 })
			if len(listed) == 0 {
				return warden.Hint(warden.Errorf(warden.CodeNotFound, "reading the revocation lists", "the cluster has no company CA"),
					howToRequest)
			}
			// Some programs read only one list and then close the pipe. So the newest list comes
			// first, and all are written at once.
			var lists []byte
			for _, issuer := range slices.Backward(listed) {
				lists = append(lists, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: issuer.GetCrl()})...)
			}
			return c.Printf("%s", lists)
		}),
	}
}

func writeCompanyStatus(out io.Writer, st *api.IdentityStatusReply, now time.Time) error {
	line, company := headedLines(out), st.GetCompanyCa()
	signing, newest := company.Signing(now.UnixNano()), company.Newest()
	switch {
	case signing != nil:
		line("Signing CA", issuerText(signing, now))
	case newest == nil && company.GetRequest() == nil:
		line("Signing CA", "none; "+howToRequest)
	default:
		line("Signing CA", "none yet")
	}
	if newest != signing {
		line("Next CA", issuerText(newest, now)+"; it signs from "+ui.Moment(newest.GetSignsFromNs()))
	}
	if services := st.GetCompanyServices(); len(services) > 0 {
		line("Services", namelist.Some(services, 10))
	} else if newest != nil {
		line("Services", "none; a service needs a name of these domains in --identity-dns, and its zone must allow the name")
	}
	if request := company.GetRequest(); request != nil {
		line("Request", "for "+request.GetLimits().Text()+"; it waits for `wardenctl identity company install`")
	}
	var rows []ui.Row
	for _, issuer := range slices.Backward(company.GetIssuers()) {
		rows = append(rows, ui.Row{"Serial": issuer.GetSerial(), "Status": issuerStatus(company, issuer, now),
			"Key": exposureWords[issuer.GetExposure()], "Expires": ui.Moment(issuer.GetNotAfterNs()), "SignedBy": issuer.GetSignedBy()})
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(out)
	return ui.Table(rows, "Serial", "Status", "Expires", "SignedBy", "Key").Write(out, "")
}

// exposureWords has the word for each exposure of a key. A key without an exposure has none.
var exposureWords = map[api.CompanyExposure]string{
	api.CompanyExposure_COMPANY_EXPOSURE_REMOVED: "known",
	api.CompanyExposure_COMPANY_EXPOSURE_STOLEN:  "stolen",
}

// issuerText describes a CA that signs or will sign. Pure.
func issuerText(issuer *api.CompanyIssuer, now time.Time) string {
	end := issuer.GetChainNotAfterNs()
	validity := "expired at " + ui.Moment(end)
	if left := time.Unix(0, end).Sub(now); left > 0 {
		validity = fmt.Sprintf("valid until %s (%s left)", ui.Moment(end), ui.Span(left))
	}
	return "for " + issuer.GetLimits().Text() + ", " + validity
}

// issuerStatus says in one word what a CA of the company does. Pure.
func issuerStatus(company *api.CompanyCA, issuer *api.CompanyIssuer, now time.Time) string {
	switch {
	case issuer == company.Signing(now.UnixNano()):
		return "signing"
	case issuer.Active() && issuer.GetSignsFromNs() > now.UnixNano():
		return "waiting"
	}
	return "retired"
}

// companySummary returns the line for `identity status`, or "" without a company CA. Pure.
func companySummary(company *api.CompanyCA, now time.Time) string {
	const more = "; see `wardenctl identity company`"
	if signing := company.Signing(now.UnixNano()); signing != nil {
		return issuerText(signing, now) + more
	}
	if company.GetRequest() != nil || len(company.GetIssuers()) > 0 {
		return "none signs" + more
	}
	return ""
}

// companyView returns the state of the company CA as an object for --format. Pure.
func companyView(st *api.IdentityStatusReply, now time.Time) dockerview.Object {
	company := st.GetCompanyCa()
	limitsView := func(l *api.CompanyLimits) dockerview.Object {
		if l == nil {
			return nil
		}
		return dockerview.Object{{"Domains", dockerview.List(l.GetDomains())}, {"ExcludedDomains", dockerview.List(l.GetExcludedDomains())},
			{"ClientAuth", l.GetClientAuth()}}
	}
	issuerView := func(i *api.CompanyIssuer) dockerview.Object {
		if i == nil {
			return nil
		}
		return dockerview.Object{{"Serial", i.GetSerial()}, {"Status", issuerStatus(company, i, now)}, {"SignedBy", i.GetSignedBy()},
			{"SignsFrom", dockerview.Stamp(i.GetSignsFromNs())}, {"NotAfter", dockerview.Stamp(i.GetNotAfterNs())},
			{"ChainNotAfter", dockerview.Stamp(i.GetChainNotAfterNs())}, {"Exposure", exposureWords[i.GetExposure()]},
			{"Limits", limitsView(i.GetLimits())}}
	}
	all := []dockerview.Object{}
	for _, issuer := range slices.Backward(company.GetIssuers()) {
		all = append(all, issuerView(issuer))
	}
	return dockerview.Object{{"SigningCA", issuerView(company.Signing(now.UnixNano()))}, {"CAs", all},
		{"Request", limitsView(company.GetRequest().GetLimits())}, {"Services", dockerview.List(st.GetCompanyServices())}}
}
