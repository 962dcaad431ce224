package ca

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/nodes"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/namelist"
)

const rotationGoesOn = "the rotation continues: see `wardenctl swarm ca --status`"

var errSuperseded = cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeConflict, "rotating the CA",
	"a later rotation has taken the place of this one"), "see `wardenctl swarm ca --status`"))

// atDeadline describes what happens to nodes that have not renewed by the rotation's deadline.
// Pure.
func atDeadline(r *api.RootRotation) string {
	if r.GetOnDeadline() == api.OnDeadline_ON_DEADLINE_WAIT {
		return "it waits for all nodes"
	}
	return fmt.Sprintf("deadline %s, then %s", ui.Moment(r.GetDeadlineNs()), r.GetOnDeadline().Word())
}

// writeCAStatus implements `swarm ca --status`.
func writeCAStatus(ctx context.Context, c *cli.Run, d *cli.Daemon, now *api.Cluster, format string) error {
	found, err := d.Browse(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE})
	if err != nil {
		return err
	}
	fields := []string{"ID", "Hostname", "Status", "Certificate", "Error"}
	table := ui.Listing{Fields: fields, Shown: fields, Rows: found.Rows(func(l *api.Line) ui.Row {
		r := nodes.Row(l, "", true)
		r["Certificate"], r["Error"] = string(clusterhealth.CertificateOf(now, l.GetObject().GetNode(), l.GetNode())),
			l.GetNode().GetRenewError()
		return r
	})}
	if format != "" {
		return ui.WriteReport(c.Stdout, format, caView(now), "Nodes", table)
	}
	line := func(head, text string) { c.Printf("%-13s%s\n", head, ui.Clean(text)) }
	about := func(der []byte) string {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return "cannot be read"
		}
		return cmp.Or(cert.Subject.CommonName, cert.Subject.String()) + ", valid until " + warden.FormatTime(cert.NotAfter)
	}
	line("Root:", about(now.GetRootCert()))
	line("", fmt.Sprintf("sha256:%x", sha256.Sum256(now.GetRootCert())))
	line("Root key:", now.RootKeyPlace())
	if now.GetRootPlace() == api.RootPlace_ROOT_PLACE_FILE {
		line("Root CRL:", cmp.Or(now.RootCRLTrouble(time.Now()), listEnd(now.GetRootCrl())))
	}
	line("Issuing CA:", about(now.GetIssuingCert()))
	if now.GetIssuingExposed() {
		line("", "a removed manager knows its key: "+now.HowToRotateIssuing())
	}
	if len(now.GetIssuingCsr()) > 0 {
		line("", "a CSR waits for `wardenctl swarm ca install`")
	}
	switch r := now.GetRootRotation(); {
	case r == nil:
		line("Rotation:", "none so far")
	case r.UnderWay():
		line("Rotation:", "under way since "+ui.Moment(r.GetStartedNs())+"; "+atDeadline(r))
	default:
		line("Rotation:", "ended at "+ui.Moment(r.GetEndedNs()))
	}
	c.Println()
	return table.Write(c.Stdout, "")
}

// caView returns the facts of `swarm ca --status` for --format. Pure.
func caView(now *api.Cluster) dockerview.Object {
	about := func(der []byte) dockerview.Object {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil
		}
		return dockerview.Object{{"Subject", cert.Subject.String()}, {"NotAfter", warden.FormatTime(cert.NotAfter)},
			{"SHA256", fmt.Sprintf("%x", sha256.Sum256(der))}}
	}
	r := now.GetRootRotation()
	return dockerview.Object{
		{"Root", about(now.GetRootCert())}, {"RootKey", now.RootKeyPlace()}, {"Issuing", about(now.GetIssuingCert())},
		{"IssuingExposed", now.GetIssuingExposed()}, {"CSRWaits", len(now.GetIssuingCsr()) > 0},
		{"Rotation", dockerview.Object{{"UnderWay", r.UnderWay()}, {"StartedAt", dockerview.Stamp(r.GetStartedNs())},
			{"Deadline", dockerview.Stamp(r.GetDeadlineNs())}, {"EndedAt", dockerview.Stamp(r.GetEndedNs())}}},
	}
}

// progress is a snapshot of a root rotation.
type progress struct {
	rotation *api.RootRotation
	nodes    int
	late     []string // one line for each node that has not renewed yet
}

func (p progress) String() string {
	return fmt.Sprintf("%d of %d nodes have a certificate under the new root", p.nodes-len(p.late), p.nodes)
}

func rotationProgress(ctx context.Context, d *cli.Daemon) (p progress, err error) {
	now, err := d.Cluster(ctx)
	if err != nil {
		return p, err
	}
	p.rotation = now.GetRootRotation()
	for l, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE}) {
		if err != nil {
			return p, err
		}
		p.nodes++
		if n, st := l.GetObject().GetNode(), l.GetNode(); !p.rotation.Reached(n) {
			p.late = append(p.late, ui.Clean(fmt.Sprintf("  %s (%s): %s", n.GetHostname(), st.GetLiveness().Word(),
				cmp.Or(st.GetRenewError(), string(clusterhealth.CertificateOf(now, n, st))))))
		}
	}
	return p, nil
}

// await waits until the rotation has ended. Errors: CodeTimeout, CodeUnavailable; CodeConflict if a
// later rotation supersedes it.
func (r *rotation) await(ctx context.Context, d *cli.Daemon, own *api.RootRotation) error {
	const op = "waiting for the rotation"
	if r.detach {
		if !r.quiet {
			r.c.Note("%s", rotationGoesOn)
		}
		return nil
	}
	w, shown, now := await.Wait{Ctx: ctx}, ui.Display{Out: ui.TerminalOf(r.c.Stderr)}, "no manager answers"
	if r.quiet {
		shown.Out = nil
	}
	for {
		began := time.Now()
		switch p, err := rotationProgress(w.Ctx, d); {
		case err != nil && w.Ctx.Err() == nil && !api.Transient(err):
			return err
		case err != nil:
		case p.rotation.GetGeneration() != own.GetGeneration():
			return errSuperseded
		case !p.rotation.UnderWay():
			shown.Show([]string{p.String() + "; the old root has left"})
			if len(p.late) > 0 {
				r.c.Warn("the rotation has ended without %s: see `wardenctl swarm ca --status`. "+
					"A worker needs `wardenctl node approve` when it comes back. A manager comes back by itself, "+
					"so remove one that you do not trust", namelist.Plural(len(p.late), "node", "nodes"))
			}
			return nil
		default:
			now = p.String()
			shown.Show(append([]string{now, atDeadline(own) + "; Ctrl-C ends only the wait"}, p.late[:min(len(p.late), shown.Rows()-2)]...))
		}
		if err := w.Pause(max(await.PollPeriod, 2*time.Since(began)), began, op, now, rotationGoesOn); err != nil {
			return err
		}
	}
}
