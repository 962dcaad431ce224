package ca

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/namelist"
)

func IdentityCommand(c *cli.Run) *cobra.Command {
	return opt.Group("identity", "Manage the CA that signs the identities of tasks",
		"  wardenctl identity status\n  wardenctl identity bundle > bundle.pem",
		identityStatusCommand(c), identityBundleCommand(c), identityPublishCommand(c), identityRotateCommand(c), identityIssueCommand(c),
		identityRestartCommand(c), identityVouchCommand(c), companyCommand(c))
}

// identityStatus returns the state of the workload CA.
func identityStatus(ctx context.Context, d *cli.Daemon) (*api.IdentityStatusReply, error) {
	return d.Control.IdentityStatus(ctx, &api.IdentityStatusRequest{})
}

func identityStatusCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the workload CA, its rotation and the outside hosts",
		Long: `Show the trust domain, the CAs of the trust bundle, the step of a rotation, and the earliest expiry of a task's
certificate (SVID). A node is late while its tasks lack the present bundle or an SVID of the signing CA. The command also
names the services that a rotation needs to restart, those that have not read the new bundle, and those that may trust a stolen CA.

The command counts only the tasks and nodes of your zones. Auditors and admins also see the reason for a rotation, and the hosts
that have a certificate from "wardenctl identity issue".`,
		Example: "  wardenctl identity status\n  wardenctl identity status --format '{{.TrustDomain}}'",
		Args:    opt.Takes(0, 0),
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			st, err := identityStatus(ctx, d)
			if err != nil {
				return err
			}
			if format != "" {
				return ui.WriteObjects(c.Stdout, []dockerview.Object{identityView(st, time.Now())}, format)
			}
			return writeIdentityStatus(c.Stdout, st, time.Now())
		}),
	}
	ui.FormatFlag(cmd, &format)
	return cmd
}

// headedLines returns a function that prints a text behind its heading, unless the text is empty.
func headedLines(out io.Writer) func(head, text string) {
	return func(head, text string) {
		if text != "" {
			fmt.Fprintf(out, "%-16s%s\n", head+":", ui.Clean(text))
		}
	}
}

func writeIdentityStatus(out io.Writer, st *api.IdentityStatusReply, now time.Time) error {
	line := headedLines(out)
	authority := func(head string, der []byte) {
		if len(der) > 0 {
			line(head, fmt.Sprintf("sha256:%x, valid until %s", sha256.Sum256(der), ui.Moment(clusterhealth.NotAfter(der))))
		}
	}
	line("Trust domain", st.GetTrustDomain())
	line("SVID lifetime", time.Duration(st.GetTtlNs()).String())
	line("Company CA", companySummary(st.GetCompanyCa(), now))
	w := st.GetCa()
	if w == nil {
		line("Signing CA", "none yet; the first service with --identity creates one, and so does `wardenctl identity rotate`")
		return nil
	}
	authority("Signing CA", w.GetCert())
	authority("Next CA", w.GetNextCert())
	for _, der := range w.GetOldCerts() {
		authority("Old CA", der)
	}
	if r := w.GetRotation(); r == nil {
		line("Rotation", "none under way")
	} else {
		line("Rotation", rotationStep(w))
		line("Reason", r.GetReason())
		if r.GetCompromised() {
			line("Compromised", "yes, so there is no overlap, and each step waits only a minute for late nodes")
		} else if r.GetSlowed() {
			line("Compromised", "yes, but the overlap stays until an admin runs `wardenctl identity rotate --compromised`")
		}
	}
	if len(w.TokenKeys()) > 0 {
		line("Token issuer", st.GetIssuer())
	}
	line("Tasks", fmt.Sprintf("%d with an identity", st.GetTasks()))
	line("SVIDs", SVIDExpiryText(st.GetExpiresNs(), now))
	line("Late nodes", lateText(st.GetLateNodes()))
	line("Restarts", around("", where(st, isAwaited), "; the next step waits for them until "+ui.Moment(st.GetStepLatestNs())))
	line("Bundle unread", around("", where(st, hasNotRead), "; "+timeLeft(st, now)))
	line("Exposed", around("", where(st, isExposed), "; they may trust a stolen CA: run `wardenctl identity restart`"))
	var rows []ui.Row
	for e, state := range clusterhealth.Externals(w, now) {
		rows = append(rows, ui.Row{"OutsideHost": e.GetName(), "Status": string(state), "Expires": ui.Moment(e.GetNotAfterNs()),
			"DNS": strings.Join(e.GetDnsNames(), ",")})
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(out)
	return ui.Table(rows, "OutsideHost", "Status", "Expires", "DNS").Write(out, "")
}

// rotationStep describes the last step that the rotation of w has taken. Pure.
func rotationStep(w *api.WorkloadCA) string {
	switch r := w.GetRotation(); {
	case r == nil:
		return "step 3 of 3: the old CA has left the bundle"
	case len(w.GetNextCert()) == 0:
		return "step 2 of 3: the new CA signs, and the nodes renew their SVIDs"
	case r.GetOverlapNs() == 0:
		return "step 1 of 3: the next CA is in the bundle, and signs once the nodes have the bundle"
	default:
		return "step 1 of 3: the next CA is in the bundle, and signs from " + ui.Moment(r.GetStepNs()+r.GetOverlapNs())
	}
}

// lateText names the first few nodes and counts the others. Pure.
func lateText(nodes []*api.LateNode) string {
	var names []string
	for i, n := range nodes {
		if names = append(names, ui.Clean(n.GetHostname())); n.GetDown() {
			names[i] += " (down)"
		}
	}
	return namelist.Some(names, 10)
}

// SVIDExpiryText describes the earliest expiry of an SVID, or returns "" for 0. Pure.
func SVIDExpiryText(ns int64, now time.Time) string {
	switch end := time.Unix(0, ns); {
	case ns == 0:
		return ""
	case end.After(now):
		return fmt.Sprintf("the first expires at %s (%s left)", warden.FormatTime(end), ui.Span(end.Sub(now)))
	default:
		return fmt.Sprintf("the first expired at %s (%s)", warden.FormatTime(end), ui.Ago(ns, now))
	}
}

// identityView returns the status as an object for --format. Pure.
func identityView(st *api.IdentityStatusReply, now time.Time) dockerview.Object {
	w := st.GetCa()
	authority := func(der []byte) dockerview.Object {
		if len(der) == 0 {
			return nil
		}
		return dockerview.Object{{"Digest", fmt.Sprintf("sha256:%x", sha256.Sum256(der))},
			{"NotAfter", dockerview.Stamp(clusterhealth.NotAfter(der))}}
	}
	old, late, hosts := []dockerview.Object{}, []dockerview.Object{}, []dockerview.Object{}
	for _, der := range w.GetOldCerts() {
		old = append(old, authority(der))
	}
	for _, n := range st.GetLateNodes() {
		late = append(late, ui.MessageView(n.ProtoReflect()))
	}
	services := []dockerview.Object{}
	for _, s := range st.GetServices() {
		services = append(services, ui.MessageView(s.ProtoReflect()))
	}
	for e, state := range clusterhealth.Externals(w, now) {
		hosts = append(hosts, dockerview.Object{
			{"Name", e.GetName()}, {"Status", string(state)}, {"NotAfter", dockerview.Stamp(e.GetNotAfterNs())},
			{"DNSNames", dockerview.List(e.GetDnsNames())},
			{"Serial", hex.EncodeToString(e.GetSerial())}, {"KeyHash", hex.EncodeToString(e.GetKeyHash())},
		})
	}
	var rotation dockerview.Object
	if r := w.GetRotation(); r != nil {
		step := 1
		if len(w.GetNextCert()) == 0 {
			step = 2
		}
		rotation = dockerview.Object{{"Step", step}, {"Since", dockerview.Stamp(r.GetStepNs())}, {"Overlap", r.GetOverlapNs()},
			{"Reason", r.GetReason()}, {"Compromised", r.GetCompromised()}}
	}
	return dockerview.Object{
		{"TrustDomain", st.GetTrustDomain()}, {"TTL", st.GetTtlNs()}, {"Sequence", w.GetSequence()},
		{"SigningCA", authority(w.GetCert())}, {"NextCA", authority(w.GetNextCert())}, {"OldCAs", old}, {"Rotation", rotation},
		{"Tasks", st.GetTasks()}, {"Expires", dockerview.Stamp(st.GetExpiresNs())}, {"LateNodes", late}, {"OutsideHosts", hosts},
		{"Issuer", st.GetIssuer()}, {"Services", services}, {"CompanyCA", companyView(st, now)},
	}
}
