package cluster

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/nodes"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/production"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/browse"
	"warden/internal/clients/finding"
	"warden/internal/namelist"
)

func StatusCommand(c *cli.Run) *cobra.Command {
	var format string
	var asJSON, forProduction bool
	var accepted []string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the cluster and of this daemon",
		Long: `Show the health of the cluster and of this daemon, as this daemon sees it: leader, lock, nodes, certificates that
expire soon, and tasks that do not run, with the reason. The exit code is 1 if something is unwell; a locked manager counts as
unwell. Warnings, even about stolen secrets, do not change the exit code. The manual's page "Findings" explains each code.

--json prints the status as JSON. "Findings" has each problem and note with its code and remedies.
"Facts" has the daemon's counters, which ` + "`warden run --metrics`" + ` also exports to Prometheus.

--production instead compares the cluster with the manual's page "Going to production", and prints each difference with the command
that removes it. Logs that do not arrive and backups that fail are differences too.
The exit code is 1 if there is a difference that you have not named with --accept. It needs the role auditor or admin.

# Layout

At a terminal, the verdict, the problems and the warnings come first. In a pipe, the verdict is missing, the problems come last,
and the warnings are among the notes.`,
		Example: "  wardenctl status\n  wardenctl status --format '{{.State}} {{.Leader}}'\n  wardenctl status --json\n" +
			"  wardenctl status --production --accept host-network/monitoring",
		Args: opt.Takes(0, 0),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			switch err := production.CheckAccepted(accepted); {
			case len(accepted) > 0 && !forProduction:
				return opt.Usage(cmd, "--accept needs --production")
			case err != nil:
				return opt.Usage(cmd, "%w", err)
			}
			return nil
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if asJSON && format != "" {
				return warden.Errorf(warden.CodeUsage, "reading flags", "use either --json or --format, not both")
			}
			if forProduction {
				return production.Run(ctx, d, c.Stdout, accepted, asJSON, format)
			}
			health, err := readHealth(ctx, d)
			if err != nil {
				return err
			}
			now := time.Now()
			switch {
			case asJSON:
				err = ui.WriteObject(c.Stdout, health.view(now))
			case format != "":
				err = ui.WriteObjects(c.Stdout, []dockerview.Object{health.view(now)}, format)
			default:
				health.atTerminal = ui.TerminalOf(c.Stdout.W) != nil
				err = health.write(c.Stdout, now)
			}
			if err != nil {
				return err
			}
			return health.verdict(now)
		}),
	}
	ui.FormatFlag(cmd, &format)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the status and the daemon's counters as JSON")
	cmd.Flags().BoolVar(&forProduction, "production", false, "show how the cluster differs from the setup for production")
	cmd.Flags().StringSliceVar(&accepted, "accept", nil,
		"with --production, ignore the difference `NAME`, such as host-network/monitoring, or all of one kind, such as token (repeatable)")
	return cmd
}

// health holds the status of the daemon and, if the daemon is a running manager, of the cluster.
type health struct {
	info *api.InfoReply
	// empty at a socket; in a context, info has only the manager's names and version
	context    string
	cluster    *api.StatusReply // nil: no running manager, or it did not answer
	clusterErr error
	nodes      []*api.Line // the nodes to show
	more       int         // nodes that are not shown
	// atTerminal puts the findings first. Scripts get the released layout, which has them last.
	atTerminal bool
}

// nodesShown keeps the output of status short. In a larger cluster, status shows only the managers
// and the nodes that are not ready.
const nodesShown = 100

func readHealth(ctx context.Context, d *cli.Daemon) (*health, error) {
	info, err := d.Local.Info(ctx, &api.InfoRequest{Facts: true})
	if err != nil {
		return nil, err
	}
	h := &health{info: info, context: d.Context}
	if info.GetState() != "running" || info.GetRole() != api.Role_ROLE_MANAGER {
		return h, nil
	}
	h.cluster, err = d.Control.Status(ctx, &api.StatusRequest{})
	if err != nil {
		h.cluster, h.clusterErr = nil, d.Explain(ctx, err)
		return h, nil
	}
	h.nodes, h.more = nodesToShow(ctx, d, browse.StatesByID(h.cluster.GetNodes()))
	return h, nil
}

// nodesToShow returns the nodes that status shows, with their states, and the number of omitted
// nodes. It returns nothing if the nodes cannot be listed.
func nodesToShow(ctx context.Context, d *cli.Daemon, states map[string]*api.NodeState) (shown []*api.Line, more int) {
	var first, notable []*api.Line
	n := 0
	for line, err := range d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Local: true}) {
		if err != nil {
			return nil, 0
		}
		line.Node = states[line.GetObject().GetNode().GetId()]
		if n++; n <= nodesShown {
			first = append(first, line)
		}
		manager := line.GetObject().GetNode().EffectiveRole() == api.Role_ROLE_MANAGER
		if manager || line.GetNode().GetLiveness() != api.Liveness_LIVENESS_READY && len(notable) < nodesShown {
			notable = append(notable, line)
		}
	}
	if n <= nodesShown {
		return first, 0
	}
	return notable, n - len(notable)
}

// name returns "host (short ID)" of a node.
func (h *health) name(id string) string {
	if id == "" {
		return "none"
	}
	for _, l := range h.nodes {
		if n := l.GetObject().GetNode(); n.GetId() == id {
			return ui.Clean(n.GetHostname()) + " (" + ui.ShortID(id) + ")"
		}
	}
	return ui.ShortID(id)
}

// write prints the status to w, and has no other effect.
func (h *health) write(w io.Writer, now time.Time) error {
	info, tw := h.info, tabwriter.NewWriter(w, 0, 1, 2, ' ', 0)
	line := func(name, format string, args ...any) {
		if text := fmt.Sprintf(format, args...); text != "" {
			fmt.Fprintf(tw, "%s:\t%s\n", name, ui.Clean(text))
		}
	}
	v := h.judge(now)
	if h.atTerminal {
		h.writeVerdict(w, v)
	}
	line("Context", "%s", h.context)
	line("State", "%s", info.GetState())
	line("Node", "%s", info.GetHostname())
	line("Node ID", "%s", info.GetNodeId())
	if info.GetRole() != api.Role_ROLE_UNSPECIFIED {
		line("Role", "%s", info.GetRole().Word())
	}
	line("Zone", "%s", info.GetZone())
	if g := info.GetGuard(); g != nil {
		line("Guarded", "for zone %s; entry: %s", g.Zone, hostEntryText(g))
		line("Last refusal", "%s", hostRefusalText(g, now))
	}
	line("Cluster", "%s", info.GetClusterId())
	if info.GetRole() == api.Role_ROLE_MANAGER { // Only managers listen on a TCP port.
		line("Address", "%s", info.GetAddress())
	}
	line("Discovery", "%s", info.GetDiscovery())
	line("Version", "%s", info.GetVersion())
	line("Executor", "%s", info.GetExecutor())
	line("State directory", "%s", info.GetStateDir())
	if end := info.GetLeafNotAfterNs(); end != 0 {
		line("Certificate", "%s", leafText(info, now))
	}
	if info.GetNeedsApproval() && len(info.GetKeyHash()) > 0 {
		line("Key", "%s", hex.EncodeToString(info.GetKeyHash()))
	}
	if info.GetState() == "running" && h.context == "" {
		session := "none"
		if info.GetSessionManager() != "" {
			session = "with manager " + h.name(info.GetSessionManager())
			if info.GetSessionSinceNs() != 0 {
				session += " for " + ui.Span(max(0, now.Sub(time.Unix(0, info.GetSessionSinceNs()))))
			}
		}
		line("Session", "%s", session)
		line("Tasks here", "%d", len(info.GetTasks()))
	}
	if info.GetState() == "locked" && !info.IsLockedWorker() {
		if !h.atTerminal {
			line("Lock", "locked with the unlock key whose ID is %s: run `wardenctl swarm unlock`", info.GetUnlockKeyId())
		}
		if p := info.GetUnlockProgress(); p.GetThreshold() > 0 {
			line("Shares", "%s", describeProgress(p))
		}
	}
	if st := h.cluster; st != nil {
		h.writeCounts(line, st)
		line("Last backup", "%s", lastBackupText(st.GetFacts().GetCluster(), now))
	}
	line("SVIDs", "%s", ca.SVIDExpiryText(h.identityExpires(), now))
	if err := tw.Flush(); err != nil {
		return ui.WriteFailed(err)
	}
	if err := h.writeNodes(w); err != nil {
		return err
	}
	found := finding.List(v.All)
	if h.atTerminal {
		ui.WriteLines(w, "\nNotes:", found.Where(isNote).Lines())
		return nil
	}
	ui.WriteLines(w, "\nTasks that do not run:", problemLines(h.cluster.GetProblems()))
	ui.WriteLines(w, "\nCertificates near expiry:", h.cluster.GetCertificates())
	ui.WriteLines(w, "\nNotes:", found.Notes().Lines())
	ui.WriteLines(w, "\nUnwell:", found.Problems().Lines())
	return nil
}

// identityExpires returns the earliest expiry of a task's SVID that the daemon knows of, or 0. A
// worker knows only its own tasks.
func (h *health) identityExpires() int64 {
	return clusterhealth.Earlier(h.cluster.GetIdentityExpiresNs(), h.info.GetFacts().GetNode().GetIdentityExpiresNs())
}

// lastBackupText returns the line that `status` prints about backups. It returns "" if the cluster
// has never used backups, or if the user has no permission to see facts about them.
func lastBackupText(f *api.ClusterFacts, now time.Time) string {
	switch last := f.GetLastBackupNs(); {
	case last != 0:
		return ui.Ago(last, now) + " (" + ui.Moment(last) + ")"
	case f.GetBackupRecipients() > 0:
		return "none"
	}
	return ""
}

func leafText(info *api.InfoReply, now time.Time) string {
	end := time.Unix(0, info.GetLeafNotAfterNs())
	left := "ended " + ui.Ago(info.GetLeafNotAfterNs(), now)
	if end.After(now) {
		left = ui.Span(end.Sub(now)) + " left"
	}
	return strings.TrimSpace(fmt.Sprintf("%s until %s (%s)", info.GetLeafSubject(), ui.Moment(info.GetLeafNotAfterNs()), left))
}

func (h *health) writeCounts(line func(string, string, ...any), st *api.StatusReply) {
	leader := "none known"
	if st.GetLeaderId() != "" {
		leader = fmt.Sprintf("%s (%s)", cmp.Or(st.GetLeaderHostname(), "unknown"), ui.ShortID(st.GetLeaderId()))
	}
	line("Leader", "%s", leader)
	line("Managers", "%d of %d reachable, %d needed for a majority", st.GetManagersReachable(), st.GetManagers(), st.GetManagers()/2+1)
	line("Workers", "%d of %d ready", st.GetWorkersReady(), st.GetWorkers())
	line("Autolock", "%s", map[bool]string{true: "on", false: "off"}[st.GetAutolock()])
	line("Auto-unlock", "%s", autoUnlockText(st))
	line("Raft", "applied %d of %d committed (this replica)", st.GetAppliedIndex(), st.GetCommitIndex())
	line("Services", "%d%s", st.GetServices(), networkCounts(st))
	line("Secrets", "%d", st.GetSecrets())
	line("Networks", "%d", st.GetNetworks())
	line("Address pools", "%s", strings.Join(st.GetAddressPools(), ", "))
	line("Data path", "UDP ports %s", api.DataPathOf(st.GetDataPathPort()))
	if keep := st.GetAuditRetentionNs(); keep != 0 {
		line("Audit log", "keeps records for %s", warden.FormatSpan(time.Duration(keep)))
	}
	line("Tasks", "%d of %d running", st.GetTasksRunning(), st.GetTasksWanted())
}

// networkCounts says how many services have no network of their own; "" where all have. Pure.
func networkCounts(st *api.StatusReply) string {
	var counts []string
	if n := st.GetServicesHostNetwork(); n > 0 {
		counts = append(counts, fmt.Sprintf("%d on the host network", n))
	}
	if n := st.GetServicesNetworkUnset(); n > 0 {
		counts = append(counts, fmt.Sprintf("%d on the Docker Engine's default bridge", n))
	}
	if len(counts) == 0 {
		return ""
	}
	return " (" + strings.Join(counts, ", ") + ")"
}

func (h *health) writeNodes(w io.Writer) error {
	if len(h.nodes) == 0 {
		return nil
	}
	rows := make([]ui.Row, len(h.nodes))
	for i, l := range h.nodes {
		rows[i] = nodes.Row(l, h.info.GetNodeId(), true)
		rows[i]["ID"], rows[i]["Lock"] = ui.ShortID(l.GetObject().GetNode().GetId()), cmp.Or(dockerview.LockState(l.GetNode()), "-")
		isAbout := func(f *api.Finding) bool {
			return finding.IsProblem(f) && f.About[finding.Node] == l.GetNode().GetNodeId()
		}
		if h.atTerminal && l.GetNode().GetMessage() != "" && slices.ContainsFunc(h.cluster.GetFindings(), isAbout) {
			rows[i]["Message"] = "see above"
		}
	}
	table := ui.Table(rows, "ID", "Hostname", "Status", "Availability", "ManagerStatus", "Lock", "Zone", "Message")
	fmt.Fprintln(w)
	if err := table.Write(w, ""); err != nil || h.more == 0 {
		return err
	}
	_, err := fmt.Fprintf(w, "and %s: see `wardenctl node ls`\n", namelist.Plural(h.more, "other node", "other nodes"))
	return ui.WriteFailed(err)
}

func problemLines(problems []*api.TaskProblem) []string {
	lines := make([]string, 0, len(problems))
	for _, p := range problems {
		line := fmt.Sprintf("%s.%d (%s): %s", p.GetServiceName(), p.GetSlot(), ui.ShortID(p.GetTaskId()), p.GetState())
		if p.GetReason() != p.GetState() {
			line += ": " + cmp.Or(p.GetReason(), "no reason given")
		}
		lines = append(lines, line)
	}
	slices.Sort(lines)
	return lines
}

// view returns the status as an object for --format.
func (h *health) view(now time.Time) dockerview.Object {
	info, st := h.info, h.cluster
	v := h.judge(now)
	found := finding.List(v.All)
	return dockerview.Object{
		{"State", info.GetState()},
		{"Well", v.Well()},
		{"Unwell", dockerview.List(found.Problems().Lines())},
		{"NodeID", info.GetNodeId()},
		{"Hostname", info.GetHostname()},
		{"Role", info.GetRole().Word()},
		{"Zone", info.GetZone()},
		{"ClusterID", info.GetClusterId()},
		{"Address", info.GetAddress()},
		{"Discovery", info.GetDiscovery()},
		{"StateDir", info.GetStateDir()},
		{"Executor", info.GetExecutor()},
		{"Version", info.GetVersion()},
		{"UnlockKeyID", info.GetUnlockKeyId()},
		{"CertificateSubject", info.GetLeafSubject()},
		{"CertificateNotBefore", dockerview.Stamp(info.GetLeafNotBeforeNs())},
		{"CertificateNotAfter", dockerview.Stamp(info.GetLeafNotAfterNs())},
		{"SessionManager", info.GetSessionManager()},
		{"LocalTasks", dockerview.List(info.GetTasks())},
		{"Leader", st.GetLeaderHostname()},
		{"LeaderID", st.GetLeaderId()},
		{"Autolock", st.GetAutolock()},
		{"AutoUnlock", st.GetAutoUnlock()},
		{"AppliedIndex", st.GetAppliedIndex()},
		{"CommitIndex", st.GetCommitIndex()},
		{"Managers", st.GetManagers()},
		{"ManagersReachable", st.GetManagersReachable()},
		{"Workers", st.GetWorkers()},
		{"WorkersReady", st.GetWorkersReady()},
		{"TasksRunning", st.GetTasksRunning()},
		{"TasksWanted", st.GetTasksWanted()},
		{"Services", st.GetServices()},
		{"Secrets", st.GetSecrets()},
		{"Networks", st.GetNetworks()},
		{"AddressPools", dockerview.List(st.GetAddressPools())},
		{"DataPathPort", api.DataPathOf(st.GetDataPathPort()).Ports()[0]},
		{"AuditRetention", st.GetAuditRetentionNs()},
		{"LastBackup", dockerview.Stamp(st.GetFacts().GetCluster().GetLastBackupNs())},
		{"ServicesOnHostNetwork", st.GetServicesHostNetwork()},
		{"ServicesWithoutNetworkField", st.GetServicesNetworkUnset()},
		{"Problems", dockerview.List(problemLines(st.GetProblems()))},
		{"Certificates", dockerview.List(st.GetCertificates())},
		{"Notes", dockerview.List(found.Notes().Lines())},
		{"UnlockSharesGiven", len(info.GetUnlockProgress().GetNumbers())},
		{"UnlockSharesNeeded", info.GetUnlockProgress().GetThreshold()},
		{"IdentityExpires", dockerview.Stamp(h.identityExpires())},
		{"Guard", hostGuardView(info.GetGuard())},
		{"Facts", ui.FactsView(cmp.Or(st.GetFacts(), info.GetFacts()))},
		{"Findings", findingsView(v)},
	}
}
