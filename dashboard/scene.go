package dashboard

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"warden/api"
	"warden/clusterhealth"
	"warden/internal/access/actorname"
	"warden/policy"
)

// scene is a snapshot of the records, with what is needed to turn them into rows. It never changes,
// and its methods are pure.
type scene struct {
	records
	source, flags string // see Config
	now           time.Time
	states        map[string]*api.NodeState // by node ID
	makers        map[string]*api.Service   // by the name of each secret and seed
	locked        bool                      // the manager has since said that it is locked
}

func newScene(r records, cfg Config, now time.Time) *scene {
	s := &scene{records: r, source: cfg.Source, flags: cfg.Flags, now: now, states: map[string]*api.NodeState{}}
	for _, st := range r.status.GetNodes() {
		s.states[st.GetNodeId()] = st
	}
	s.makers = makersOf(r.services)
	return s
}

// tables returns all rows. Its cost grows with the number of tasks and exposures.
func (s *scene) tables() map[string]map[string]any {
	services, tasks := s.serviceRows()
	return map[string]map[string]any{
		tableCluster:  {tableCluster: s.clusterRow()},
		tableZones:    s.zoneRows(),
		tableNodes:    rowsOf(s.nodes, func(n *api.Node) any { return s.nodeRow(n) }),
		tableTasks:    tasks,
		tableServices: rowsOf(services, func(row serviceRow) any { return row }),
		tableNetworks: rowsOf(s.networks, s.networkRow),
		tableVolumes:  s.volumeRows(),
		tableFindings: s.findingRows(services),
		tableExpiries: s.expiryRows(),
		tableSecrets:  s.secretRows(),
		tableAudit:    s.auditRows(),
	}
}

func rowsOf[R any](table map[string]R, row func(R) any) map[string]any {
	rows := make(map[string]any, len(table))
	for id, record := range table {
		rows[id] = row(record)
	}
	return rows
}

func millis(ns int64) int64 { return ns / int64(time.Millisecond) }

func sorted(set map[string]bool) []string { return slices.Sorted(maps.Keys(set)) }

func (s *scene) clusterRow() clusterRow {
	st := s.status
	row := clusterRow{
		ID: s.me.GetClusterId(), Source: s.source, Manager: s.me.GetHostname(), Leader: st.GetLeaderHostname(), Version: s.me.GetVersion(),
		Caller: actorname.Text(s.me.GetKind(), s.me.GetName()), Autolock: st.GetAutolock(),
		Managers: st.GetManagers(), ManagersReachable: st.GetManagersReachable(), Workers: st.GetWorkers(), WorkersReady: st.GetWorkersReady(),
		TasksWanted: st.GetTasksWanted(), TasksRunning: st.GetTasksRunning(), Limits: s.limits(),
	}
	if s.me.GetKind() == policy.KindOperator {
		for _, g := range s.me.GetGrants() {
			row.Grants = append(row.Grants, g.Text())
		}
	}
	return row
}

// limits says which sections the operator sees in part or not at all.
func (s *scene) limits() map[string]string {
	limits := map[string]string{}
	if !s.holds(policy.View, "") {
		limits["zones"] = "Your roles show only these zones: " + strings.Join(policy.ZonesWith(s.me.GetGrants(), policy.View), ", ") + "."
		limits["secrets"] = "Your roles show only the secrets of your zones."
		limits["operators"] = "Your roles show only your own keys."
		limits["tokens"] = "Join tokens need the role maintainer, auditor or admin."
		if zones := policy.ZonesWith(s.me.GetGrants(), policy.Maintain); len(zones) > 0 {
			limits["tokens"] = "Your roles show only the tokens for workers in these zones: " + strings.Join(zones, ", ") + "."
		}
	}
	if s.operatorsErr != nil {
		limits["operators"] = "The operators' keys could not be read: " + api.FromError(s.operatorsErr).Error()
	}
	if !s.holds(policy.Audit, "") {
		limits["audit"] = "The audit log needs the role auditor or admin."
	} else if s.auditErr != nil {
		limits["audit"] = "The newest records could not be read: " + api.FromError(s.auditErr).Error()
	}
	return limits
}

func (s *scene) zoneRows() map[string]any {
	rows := map[string]any{}
	for _, z := range s.zones {
		rows[z.GetName()] = zoneRow{Name: z.GetName(), HostPorts: hostPorts(z), Guarded: z.GetGuard() != nil,
			Quotas: quotaRows(s.quotas[z.GetName()])}
	}
	return rows
}

// guardedZones returns the names of the zones that the managers call guarded.
func (s *scene) guardedZones() (names []string) {
	for _, z := range s.zones {
		if z.GetGuard() != nil {
			names = append(names, z.GetName())
		}
	}
	return names
}

func hostPorts(z *api.Zone) (ports []string) {
	for _, p := range z.GetHostPorts() {
		ports = append(ports, p.Text())
	}
	return ports
}

func isManager(n *api.Node) bool { return n.EffectiveRole() == api.Role_ROLE_MANAGER }

func (s *scene) nodeRow(n *api.Node) nodeRow {
	st, d := s.states[n.GetId()], n.GetDescription()
	row := nodeRow{
		Name: n.GetHostname(), Zone: n.GetZone(), Role: n.EffectiveRole().Word(),
		State: clusterhealth.NodeState(n, st), Availability: n.GetAvailability().Word(),
		Leader: st.GetLeader(), Message: cmp.Or(clusterhealth.NodeMessage(n, st), n.Moving(st)), Address: cmp.Or(n.GetAddress(), n.GetIp()),
		Platform: strings.Trim(d.GetOs()+"/"+d.GetArch(), "/"), Version: d.GetVersion(),
		CPUs: float64(d.GetNanoCpus()) / 1e9, Memory: d.GetMemoryBytes(), Labels: n.GetLabels(), WasManager: n.GetWasManager(),
	}
	if isManager(n) {
		row.Lock, row.LockText = s.lockOf(n)
	}
	return row
}

// The values of nodeRow.Lock that managers do not report.
const (
	lockOff    = "off"
	lockLocked = "locked"
	lockSilent = "silent"
)

// lockOf returns what is known of a manager's lock. A locked manager cannot read its own key, so it
// opens no port and sends no report. To the cluster it looks like a manager that is switched off.
func (s *scene) lockOf(n *api.Node) (lock, text string) {
	st, answers := s.states[n.GetId()], n.GetId() == s.me.GetNodeId()
	silent := !answers && !st.GetReachable()
	switch {
	case answers && s.locked:
		return lockLocked, "This manager is locked."
	case silent && (s.status.GetAutolock() || st.GetUnlockKeyId() != ""):
		return lockSilent, "This manager does not report, so it is locked or down. Only its own socket can tell which."
	case st.GetLockState() == "resealing":
		return "resealing", "This manager is sealing its state with new keys."
	case st.GetLockState() == "old-key":
		return "old-key", "This manager has not followed the last change of autolock or of the unlock key."
	case !s.status.GetAutolock():
		return lockOff, "Autolock is off, so this manager's disk can be read without a key."
	}
	return "unlocked", "This manager is unlocked. After a restart, it needs the unlock key."
}

func (s *scene) networkRow(n *api.Network) any {
	hidden := func(zone string) bool { return !s.holds(policy.View, zone) }
	return networkRow{Name: n.GetName(), Zones: n.GetZones(), Internal: n.GetInternal(), Partial: slices.ContainsFunc(n.GetZones(), hidden)}
}

// actorOf names the author of a record. A node chooses its own host name, so its ID stays beside
// it.
func (s *scene) actorOf(r *api.AuditRecord) string {
	kind, name := r.GetActorKind(), r.GetActorName()
	if n := s.nodes[name]; kind == policy.KindNode && n != nil {
		name = fmt.Sprintf("%s (%.12s)", n.GetHostname(), name)
	}
	return actorname.Text(kind, name)
}

// objectsShown is the most objects that a row of the audit log names.
const objectsShown = 5

// auditRows leaves out the fields of a record's objects.
func (s *scene) auditRows() map[string]any {
	rows := map[string]any{}
	for _, piece := range s.audit {
		for _, r := range piece.GetRecords() {
			row := auditRow{
				Number: r.GetNumber(), Time: millis(r.GetTimeNs()), Actor: s.actorOf(r), Action: r.GetAction(), Refused: r.GetCode(),
				Count: r.GetCount(), Address: r.GetAddress(), Via: piece.GetHostnames()[r.GetVia()],
			}
			if person := r.GetPerson(); person != "" {
				row.Actor += ", " + person
			}
			for i, o := range r.GetObjects() {
				if i == objectsShown {
					row.Objects = append(row.Objects, "and "+strconv.Itoa(len(r.GetObjects())-i)+" more")
					break
				}
				kind := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(o.GetKind().String(), "KIND_"), "_", " "))
				row.Objects = append(row.Objects, strings.TrimSpace(kind+" "+cmp.Or(o.GetName(), o.GetId())))
			}
			rows[strconv.FormatUint(r.GetNumber(), 10)] = row
		}
	}
	return rows
}
