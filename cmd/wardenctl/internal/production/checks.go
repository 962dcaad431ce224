// Package production compares a cluster with the page "Going to production" of the manual, for
// `wardenctl status --production`. It reads only what an auditor may list, and changes nothing.
//
// A problem of the status is a difference if it is about a step of the page. Other problems are
// notes here, so that a rollout does not fail the check of the setup. Plain `status` fails for
// them.
package production

import (
	"maps"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/finding"
	"warden/internal/namelist"
	"warden/internal/placing/rootless"
	"warden/internal/shellword"
	"warden/policy"
	"warden/taskspec"
)

const (
	managersMin  = 3
	tokenLifeMax = 24 * time.Hour
	backupAgeMax = 24 * time.Hour
)

// facts holds what the checks read.
type facts struct {
	now        time.Time
	lastBackup time.Time // zero if there is none
	cluster    *api.Cluster
	nodes      []*api.Node
	zones      []*api.Zone
	tokens     []*api.Token
	operators  []*api.Operator
	volumes    []*api.Volume
	status     *api.StatusReply
	keyFolders []string // on the manager's host, if the command runs there
}

// A difference is one way in which the cluster departs from the page, or a note. Its fields are the
// output of --json.
type difference struct {
	// ID is the name of the check, followed by a slash and an object's name if the check looks at
	// several objects.
	ID       string
	Step     int // the number of the page's step
	Text     string
	Command  string
	Accepted bool
	Code     string
}

// A report records a finding, and returns it as a difference whose command is the first remedy. The
// argument object is empty for the cluster as a whole. It returns nil if f is nil.
type report func(object string, f *api.Finding) *difference

// checks is in the order of the page.
var checks = []func(facts, report){
	countManagers, managerTasks, managerUsers, autolock, keysOnHost, joinTokens,
	zoneSetting(finding.SetupHostNetwork, func(z *api.Zone) bool { return api.ForbidsHostNetwork(z) }),
	zoneSetting(finding.SetupLostVolume, (*api.Zone).GetWaitForLostVolumes),
	zoneSetting(finding.SetupSecretEnv, func(z *api.Zone) bool { return z.GetTaskPolicy().GetSecretEnvForbidden() }),
	privileges, namedAdmin, staticAdmins, plainIssuers, backups, volumeBackups, duties, logs, seals, versions, problems,
}

// compare returns all differences and notes. Each entry of accepted is the name of a check or the
// ID of one difference. Pure.
func compare(f facts, accepted []string) (found, notes []*difference) {
	found, notes = []*difference{}, []*difference{}
	for _, check := range checks {
		first := len(found)
		check(f, func(object string, value *api.Finding) *difference {
			if value == nil {
				return nil
			}
			k := finding.KindOf(value)
			d := &difference{ID: strings.TrimSuffix(k.Check+"/"+object, "/"), Step: k.Step, Text: finding.Line(value), Code: value.Code}
			d.Accepted = slices.Contains(accepted, k.Check) || slices.Contains(accepted, d.ID)
			if k.Step != 0 && len(k.Remedies) > 0 {
				d.Command, _ = k.Remedies[0].Fill(value.About)
			}
			if k.Step == 0 || k.Severity == finding.Note {
				notes = append(notes, d)
			} else {
				found = append(found, d)
			}
			return d
		})
		slices.SortStableFunc(found[first:], func(a, b *difference) int { return strings.Compare(a.ID, b.ID) })
	}
	return found, notes
}

func isManager(n *api.Node) bool { return n.EffectiveRole() == api.Role_ROLE_MANAGER }

func managerTakesTasks(n *api.Node) bool {
	return isManager(n) && !rootless.Is(n) && n.GetAvailability() != api.Availability_AVAILABILITY_DRAIN
}

// isServer reports whether the node is a manager that runs tasks by an admin's stated choice.
func (f facts) isServer(n *api.Node) bool {
	allows := func(z *api.Zone) bool { return z.GetName() == n.GetZone() && z.GetDeployOnManagers() }
	return managerTakesTasks(n) && slices.ContainsFunc(f.zones, allows)
}

func countManagers(f facts, add report) {
	n := 0
	for _, node := range f.nodes {
		if isManager(node) {
			n++
		}
	}
	var d *difference
	switch {
	case len(f.nodes) == 1 && f.isServer(f.nodes[0]):
		add("", finding.SetupOneServer.New())
	case n < managersMin:
		d = add("", finding.SetupFewManagers.New(namelist.Plural(n, "manager", "managers"), managersMin))
	case n%2 == 0 && !finding.Of(f.status).Has(finding.ManagerReplaced):
		d = add("", finding.SetupEvenManagers.New(n, n-1))
	}
	if i := slices.IndexFunc(f.nodes, f.isServer); d != nil && i >= 0 {
		d.Command = joinBeside(f.nodes[i], "manager", "server")
	}
}

// joinBeside returns the command that adds a host to the zone of n.
func joinBeside(n *api.Node, tokenRole, hostRole string) string {
	return "wardenctl swarm join-token --uses 1 --zone " + shellword.Quote(n.GetZone()) + " " + tokenRole +
		" | ssh HOST warden setup " + hostRole
}

func managerTasks(f facts, add report) {
	servers := map[string][]string{} // host names by zone
	for _, n := range f.nodes {
		switch {
		case f.isServer(n):
			servers[n.GetZone()] = append(servers[n.GetZone()], n.GetHostname())
		case managerTakesTasks(n):
			// Host names need not be unique, so the difference is named after the node's ID.
			d := add(n.GetId(), finding.SetupManagerTasks.New(n, n.GetZone()))
			// People paste the printed command, so it drains the manager only if its zone has a
			// worker. For a manager in the zone default, a worker of any zone counts: managers
			// start there, and a production cluster keeps its workers in other zones.
			relieves := func(w *api.Node) bool {
				return !isManager(w) && (w.GetZone() == n.GetZone() || n.GetZone() == warden.DefaultZone)
			}
			if !slices.ContainsFunc(f.nodes, relieves) {
				d.Text += ". Otherwise add a worker, and then drain the manager"
				d.Command = joinBeside(n, "worker", "worker")
			}
		}
	}
	for _, zone := range slices.Sorted(maps.Keys(servers)) {
		slices.Sort(servers[zone])
		add(zone, finding.SetupServers.New(zone, servers[zone]))
	}
}

// seals names the sealed nodes, and the other workers. Sealing is optional, so both are notes.
func seals(f facts, add report) {
	var sealed, unsealed []string
	for _, n := range f.nodes {
		if n.GetDescription().GetSeal().GetSealed() {
			sealed = append(sealed, n.GetHostname())
		} else if !isManager(n) {
			unsealed = append(unsealed, n.GetHostname())
		}
	}
	slices.Sort(sealed)
	slices.Sort(unsealed)
	add("", finding.SetupSealed.New(sealed))
	add("", finding.SetupUnsealed.New(unsealed))
}

func managerUsers(f facts, add report) {
	var root, others []string
	for _, n := range f.nodes {
		switch {
		case !isManager(n) || n.GetDescription().GetExecutor() == "":
		case f.isServer(n): // A daemon needs root to run tasks.
		case rootless.Is(n):
			others = append(others, n.GetHostname())
		default:
			root = append(root, n.GetHostname())
		}
	}
	slices.Sort(root)
	slices.Sort(others)
	add("", finding.SetupRootManagers.New(root))
	add("", finding.SetupRootlessManagers.New(others))
}

func autolock(f facts, add report) {
	if !f.cluster.GetAutolock() {
		add("", finding.SetupAutolock.New())
	}
}

func joinTokens(f facts, add report) {
	for _, t := range f.tokens {
		if clusterhealth.TokenStatus(t, f.now) != clusterhealth.TokenValid {
			continue
		}
		var faults []string
		if end := time.Unix(0, t.GetExpiresNs()); t.GetExpiresNs() == 0 {
			faults = append(faults, "does not expire")
		} else if end.Sub(f.now) > tokenLifeMax {
			faults = append(faults, "is valid until "+warden.FormatTime(end))
		}
		what := "an invitation" // An invitation always has one use.
		if t.GetOperatorId() == "" {
			what = "a join token for " + t.GetRole().Word() + "s"
			if t.GetUsesMax() == 0 || t.GetUsesMax()-t.GetUses() > 1 {
				faults = append(faults, "admits several nodes")
			}
		}
		if len(faults) > 0 {
			found := finding.SetupToken.New(what, strings.Join(faults, " and "))
			found.About[finding.Token] = t.GetId()
			add(t.GetId(), found)
		}
	}
}

// zoneSetting returns a check that each zone has one of the settings of --hardened.
func zoneSetting(k *finding.Kind, holds func(*api.Zone) bool) func(facts, report) {
	return func(f facts, add report) {
		for _, z := range f.zones {
			if !holds(z) {
				add(z.GetName(), k.New(z.GetName()))
			}
		}
	}
}

// privileges reports the capabilities, set-uid programs and bind mounts with which a deployer can
// take over a node. Other bind mounts pass, because only the admin knows what these paths contain.
func privileges(f facts, add report) {
	for _, z := range f.zones {
		var allowed, flags []string
		allows := func(what, flag, value string) {
			allowed, flags = append(allowed, what), append(flags, flag, shellword.Quote(value))
		}
		p := z.GetTaskPolicy()
		for _, c := range p.GetCapabilityAdd() {
			// A strict zone lists even the standard capabilities.
			if !slices.Contains(taskspec.Policy{}.Capabilities(), c) {
				allows("the capability "+c, "--cap-drop", c)
			}
		}
		if p.GetSetuidAllowed() {
			allows("set-uid programs", "--setuid", "forbid")
		}
		if p.GetHostSysAllowed() {
			allows("the node's /sys at /sys", "--host-sys", "forbid")
		}
		if p.GetPropagationAllowed() {
			allows("mounts that propagate", "--mount-propagation", "forbid")
		}
		for _, path := range p.GetBindMounts() {
			if path == "/" || taskspec.GivesRoot(path) {
				allows("a mount of "+path, "--bind-mount-rm", path)
			}
		}
		if len(allowed) > 0 {
			d := add(z.GetName(), finding.SetupPrivileges.New(z.GetName(), strings.Join(allowed, ", ")))
			d.Command = "wardenctl zone update " + strings.Join(flags, " ") + " " + shellword.Quote(z.GetName())
		}
	}
}

func namedAdmin(f facts, add report) {
	// An admin from OIDC cannot invite operators, and is locked out while the provider is down.
	isValid := func(k *api.OperatorKey) bool { return k.GetExpiresNs() > f.now.UnixNano() && k.GetOidc() == nil }
	canAct := func(o *api.Operator) bool {
		return policy.Holds(o.LastingGrants(), policy.Administer, "") && (len(o.GetSubjects()) > 0 || slices.ContainsFunc(o.GetKeys(), isValid))
	}
	isBound := func(o *api.Operator) bool {
		return policy.Holds(o.LastingGrants(), policy.Administer, "") && len(o.GetOidcBindings()) > 0
	}
	switch {
	case slices.ContainsFunc(f.operators, canAct):
	case slices.ContainsFunc(f.operators, isBound):
		add("", finding.SetupOnlyOIDC.New())
	default:
		add("", finding.SetupNoAdmin.New())
	}
}

func staticAdmins(f facts, add report) {
	for _, o := range f.operators {
		var flags string
		for _, k := range o.GetKeys() {
			// A key that was exported for Docker's clients stops working when its parent key is
			// removed.
			if k.GetStatic() && k.GetParentId() == "" && k.GetOidc() == nil && k.GetExpiresNs() > f.now.UnixNano() {
				flags += " --key-rm " + shellword.Quote(k.GetId())
			}
		}
		if flags != "" && policy.Holds(o.GetGrants(), policy.Administer, "") {
			d := add(o.GetName(), finding.SetupStaticAdmin.New(o.GetName()))
			d.Command = "wardenctl operator update " + shellword.Quote(o.GetName()) + flags
		}
	}
}

func plainIssuers(f facts, add report) {
	for _, i := range f.cluster.GetOidcIssuers() {
		if strings.HasPrefix(i.GetUrl(), "http:") && len(i.GetKeys()) == 0 {
			add(i.GetName(), finding.SetupPlainIssuer.New(i.GetName()))
		}
	}
}

func backups(f facts, add report) {
	switch {
	case len(f.cluster.GetBackupRecipients()) == 0:
		add("", finding.SetupNoBackupKey.New())
	case f.lastBackup.IsZero():
		add("", finding.SetupNoBackup.New())
	case f.now.Sub(f.lastBackup) > backupAgeMax:
		add("", finding.SetupOldBackup.New(warden.FormatTime(f.lastBackup)))
	}
}

// logs checks that some zone with workers or servers forwards its logs to another host. One such
// zone is enough, because the logs of other zones may not matter.
func logs(f facts, add report) {
	forwards := map[string]bool{}
	for _, z := range f.zones {
		to := z.GetTaskPolicy().GetLogForward()
		forwards[z.GetName()] = to != "" && to != taskspec.Journald
	}
	if !slices.ContainsFunc(f.nodes, func(n *api.Node) bool { return (!isManager(n) || f.isServer(n)) && forwards[n.GetZone()] }) {
		add("", finding.SetupLogs.New())
	}
}

func versions(f facts, add report) {
	seen := map[string]bool{}
	for _, n := range f.nodes {
		if v := n.GetDescription().GetVersion(); v != "" {
			seen[v] = true
		}
	}
	if len(seen) > 1 {
		add("", finding.SetupVersions.New(slices.Sorted(maps.Keys(seen))))
	}
}
