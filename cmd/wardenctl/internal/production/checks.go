// Package production compares a cluster with the page "Going to production" of the manual, for
// `wardenctl status --production`. It reads only what an auditor may list, and changes nothing.
//
// The package does not check whether the cluster works at this moment. Plain `status` does that.
package production

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/namelist"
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
}

// A difference is one way in which the cluster departs from the page. Its fields are the output of
// --json.
type difference struct {
	// ID is the name of the check, followed by a slash and an object's name if the check looks at
	// several objects.
	ID       string
	Step     int // the number of the page's step
	Text     string
	Command  string
	Accepted bool
}

// A report records a difference. The argument object is empty for the cluster as a whole.
type report func(object, text, command string)

type check struct {
	name string
	step int
	run  func(facts, report)
}

// checks is in the order of the page.
var checks = []check{
	{"managers", 1, countManagers},
	{"manager-tasks", 1, managerTasks},
	{"autolock", 2, autolock},
	{"token", 3, joinTokens},
	{"host-network", 4, zoneSetting(func(z *api.Zone) bool { return api.ForbidsHostNetwork(z) }, "--host-network forbid",
		"allows the host's network, from which a task reaches every task of its node")},
	{"lost-volume", 4, zoneSetting((*api.Zone).GetWaitForLostVolumes, "--lost-volume wait",
		"starts a database empty if its volume is lost")},
	{"secret-env", 4, zoneSetting(func(z *api.Zone) bool { return z.GetTaskPolicy().GetSecretEnvForbidden() }, "--secret-env forbid",
		"allows secrets in environment variables, which programs pass on and print")},
	{"privileges", 4, privileges},
	{"admin", 5, namedAdmin},
	{"static-admin", 5, staticAdmins},
	{"oidc", 5, plainIssuers},
	{"backup", 6, backups},
	{"logs", 8, logs},
	{"versions", 11, versions},
}

// compare returns all differences. Each entry of accepted is the name of a check or the ID of one
// difference. Pure.
func compare(f facts, accepted []string) []difference {
	found := []difference{}
	for _, c := range checks {
		first := len(found)
		c.run(f, func(object, text, command string) {
			id := strings.TrimSuffix(c.name+"/"+object, "/")
			found = append(found, difference{id, c.step, text, command, slices.Contains(accepted, c.name) || slices.Contains(accepted, id)})
		})
		slices.SortFunc(found[first:], func(a, b difference) int { return strings.Compare(a.ID, b.ID) })
	}
	return found
}

func isManager(n *api.Node) bool { return n.EffectiveRole() == api.Role_ROLE_MANAGER }

func countManagers(f facts, add report) {
	const command = "wardenctl swarm join-token --uses 1 manager"
	n := 0
	for _, node := range f.nodes {
		if isManager(node) {
			n++
		}
	}
	switch {
	case n < managersMin:
		add("", fmt.Sprintf("the cluster has %s, so it cannot lose any; it needs %d", namelist.Plural(n, "manager", "managers"), managersMin), command)
	case n%2 == 0:
		add("", fmt.Sprintf("the cluster has %d managers, which tolerate no more failures than %d", n, n-1), command)
	}
}

func managerTasks(f facts, add report) {
	for _, n := range f.nodes {
		if isManager(n) && n.GetAvailability() != api.Availability_AVAILABILITY_DRAIN {
			// Host names need not be unique, so the difference is named after the node's ID.
			add(n.GetId(), fmt.Sprintf("manager %s can run tasks, and a task that escapes there gets every key. "+
				"A drain stops its tasks, so move its volumes first", n.GetHostname()),
				"wardenctl node update --availability drain "+shellword.Quote(n.GetId()))
		}
	}
}

func autolock(f facts, add report) {
	if !f.cluster.GetAutolock() {
		add("", "autolock is off, so a manager's disk reveals every secret", "wardenctl swarm update --autolock=true")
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
			add(t.GetId(), what+" "+strings.Join(faults, " and "), "wardenctl swarm token revoke "+shellword.Quote(t.GetId()))
		}
	}
}

// zoneSetting returns a check that each zone has one of the settings of --hardened.
func zoneSetting(holds func(*api.Zone) bool, flag, text string) func(facts, report) {
	return func(f facts, add report) {
		for _, z := range f.zones {
			if !holds(z) {
				add(z.GetName(), "zone "+z.GetName()+" "+text, updateZone(z, flag))
			}
		}
	}
}

func updateZone(z *api.Zone, flags ...string) string {
	return "wardenctl zone update " + strings.Join(flags, " ") + " " + shellword.Quote(z.GetName())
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
			add(z.GetName(), "zone "+z.GetName()+" allows "+strings.Join(allowed, ", "), updateZone(z, flags...))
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
		add("", "all admins log in with OIDC, so only a manager's socket is left while the provider is down",
			"wardenctl operator invite NAME --role admin")
	default:
		add("", "no admin is logged in as an operator, so admins work at a manager's socket, and the audit log cannot name them",
			"wardenctl operator invite NAME --role admin")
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
			add(o.GetName(), "admin "+o.GetName()+" has a static key, and a copy of such a key raises no alarm. "+
				"The removal locks out whoever uses the key, so give them another login first",
				"wardenctl operator update "+shellword.Quote(o.GetName())+flags)
		}
	}
}

func plainIssuers(f facts, add report) {
	for _, i := range f.cluster.GetOidcIssuers() {
		if strings.HasPrefix(i.GetUrl(), "http:") && len(i.GetKeys()) == 0 {
			add(i.GetName(), "OIDC issuer "+i.GetName()+" uses plain HTTP, so any program on a manager that gets its port can sign logins. "+
				"The removal deletes its bindings, so give its users another login first",
				"wardenctl oidc rm "+shellword.Quote(i.GetName()))
		}
	}
}

func backups(f facts, add report) {
	const command = "wardenctl backup create cluster.age"
	switch {
	case len(f.cluster.GetBackupRecipients()) == 0:
		add("", "the cluster has no backup key, so it can make no backup", "wardenctl backup key")
	case f.lastBackup.IsZero():
		add("", "the cluster has no backup", command)
	case f.now.Sub(f.lastBackup) > backupAgeMax:
		add("", "the last backup is from "+warden.FormatTime(f.lastBackup)+"; WARDEN_BACKUP_DIR makes a manager write one every hour", command)
	}
}

// logs checks that some zone with workers forwards its logs to another host. One such zone is
// enough, because the logs of other zones may not matter.
func logs(f facts, add report) {
	forwards := map[string]bool{}
	for _, z := range f.zones {
		to := z.GetTaskPolicy().GetLogForward()
		forwards[z.GetName()] = to != "" && to != taskspec.Journald
	}
	if !slices.ContainsFunc(f.nodes, func(n *api.Node) bool { return !isManager(n) && forwards[n.GetZone()] }) {
		add("", "no zone with workers forwards its logs to another host, so they are lost with their nodes",
			"wardenctl zone update --log-forward tcp+tls://HOST:6514 ZONE")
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
		add("", "the nodes run different versions of Warden: "+namelist.Some(slices.Sorted(maps.Keys(seen)), 5), "wardenctl node ls")
	}
}
