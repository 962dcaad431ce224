package dashboard

import (
	"context"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/policy"
)

// records is a copy of what the operator sees. A reader replaces its maps and slices and never
// changes them, so a copy of the struct is a snapshot.
type records struct {
	me      *api.WhoAmIReply
	status  *api.StatusReply
	cluster *api.Cluster

	// The maps are by ID.
	nodes    map[string]*api.Node
	services map[string]*api.Service
	networks map[string]*api.Network
	secrets  map[string]*api.Secret
	configs  map[string]*api.Secret

	zones     []*api.Zone
	tokens    []*api.Token
	operators []*api.Operator
	volumes   []*api.Line

	tasks     map[string][]*api.Line        // by service ID, in the order of api.CompareTasks
	oldSpecs  map[specKey]*api.TaskSpec     // see specOf
	versions  map[string]*api.SecretVersion // the current version of each secret, by its ID
	renewals  map[string]*api.Renewal       // by the ID of a secret or of a job with rounds
	exposures map[string][]*api.Exposure    // by node ID
	quotas    map[string][]*api.QuotaUse    // by the name of the zone
	audit     []*api.SearchAuditReply

	// These errors say why a section is missing, while the rest could be read.
	operatorsErr, auditErr error
}

// holds reports whether the operator has the right in the zone, or with "" in the whole cluster.
func (r *records) holds(right policy.Right, zone string) bool {
	return policy.Holds(r.me.GetGrants(), right, zone)
}

// reader reads records from one manager.
type reader struct {
	records
	control Reader
	index   uint64 // of the newest event

	// The raft indexes at which the audit log and the records without events were last read.
	auditIndex, quietIndex, servicesIndex, zonesIndex uint64
	quietTime                                         time.Time
}

// auditShown is the number of audit records on the page.
const auditShown = 100

// read brings the records up to date. It makes no call that the operator's role would refuse, and
// none that the audit log records.
func (r *reader) read(ctx context.Context, c changes) (err error) {
	r.index = max(r.index, c.index)
	// The status comes first, so that no record is older than its index.
	if r.status, err = call(ctx, r.control.Status, &api.StatusRequest{}); err != nil {
		return err
	}
	if r.status.GetNodeId() != r.me.GetNodeId() {
		return errAgain
	}
	for _, read := range []func(context.Context, changes) error{
		r.readQuiet, r.readNodes, r.readLists, r.readServices, r.readVolumes, r.readVersions, r.readAudit,
	} {
		if err := read(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// readCaller returns errAgain if the caller has changed since the last call.
func (r *reader) readCaller(ctx context.Context) error {
	me, err := call(ctx, r.control.WhoAmI, &api.WhoAmIRequest{})
	if err != nil {
		return err
	}
	if r.me != nil && !sameSight(r.me, me) {
		return errAgain
	}
	if r.me == nil {
		r.me = me
	}
	return nil
}

func (r *reader) readCluster(ctx context.Context) error {
	const op = "reading the cluster"
	found, err := list(ctx, r, api.Kind_KIND_CLUSTER, (*api.Object).GetCluster)
	switch {
	case err != nil:
		return err
	case len(found) == 0:
		return warden.Hint(warden.Errorf(warden.CodeNoLeader, op, "the manager has had no leader since it started"),
			"start the other managers, and unlock those that are locked with `wardenctl swarm unlock`")
	}
	r.cluster = found[0]
	return nil
}

// readQuiet reads the records that change without an event: the operators, and for most roles the
// cluster. It does so at most once in idlePass, and only if the state has changed.
func (r *reader) readQuiet(ctx context.Context, c changes) error {
	if !c.touch(api.Kind_KIND_CLUSTER) && (r.status.GetAppliedIndex() == r.quietIndex || time.Since(r.quietTime) < idlePass) {
		return nil
	}
	r.quietIndex, r.quietTime = r.status.GetAppliedIndex(), time.Now()
	if err := r.readCaller(ctx); err != nil {
		return err
	}
	r.operators, r.operatorsErr = list(ctx, r, api.Kind_KIND_OPERATOR, (*api.Object).GetOperator)
	return r.readCluster(ctx)
}

func (r *reader) readAudit(ctx context.Context, _ changes) error {
	if !r.holds(policy.Audit, "") || r.auditErr == nil && r.status.GetAppliedIndex() == r.auditIndex {
		return nil
	}
	// A manager that cannot write its log would delay each round for a long time.
	ctx, cancel := context.WithTimeout(ctx, overdue/2)
	defer cancel()
	r.auditIndex = r.status.GetAppliedIndex()
	pieces, err := callAll(ctx, r.control.SearchAudit, &api.SearchAuditRequest{Tail: auditShown, Local: true})
	if r.auditErr = err; err == nil {
		r.audit = pieces
	}
	if warden.CodeOf(api.FromError(err)) == warden.CodeDenied {
		r.audit = nil
		return errAgain
	}
	return nil
}

// refresh reads the changed records of a kind that has a streamed list, and replaces *table and
// the renewals of these records.
func refresh[R interface{ GetId() string }](ctx context.Context, r *reader, c changes, kind api.Kind, of func(*api.Object) R, table *map[string]R) error {
	if !c.touch(kind) {
		return nil
	}
	// Lists that are not whole lack a service's networks, and a node's certificate, which is large.
	request, next := &api.BrowseRequest{Kind: kind, Whole: kind != api.Kind_KIND_NODE}, map[string]R{}
	if !c.all && slices.Contains(api.FilterKeys(kind), "id") {
		request.Filters = byID(c.ids[kind])
	}
	if request.Filters != nil {
		maps.Copy(next, *table)
		maps.DeleteFunc(next, func(id string, _ R) bool { return c.ids[kind][id] })
	}
	lines, err := r.browse(ctx, request)
	if err != nil {
		return err
	}
	renewals := map[string]*api.Renewal{}
	maps.Copy(renewals, r.renewals)
	for id := range *table {
		if _, kept := next[id]; !kept {
			delete(renewals, id)
		}
	}
	for _, line := range lines {
		record := of(line.GetObject())
		if next[record.GetId()] = record; line.GetRenewal() != nil {
			renewals[record.GetId()] = line.GetRenewal()
		}
	}
	*table, r.renewals = next, renewals
	return nil
}

// readLists reads the kinds that depend on no other kind.
func (r *reader) readLists(ctx context.Context, c changes) (err error) {
	if err = r.readZones(ctx, c); err == nil && c.touch(api.Kind_KIND_TOKEN) {
		r.tokens, err = list(ctx, r, api.Kind_KIND_TOKEN, (*api.Object).GetToken)
	}
	if err == nil {
		err = refresh(ctx, r, c, api.Kind_KIND_NETWORK, (*api.Object).GetNetwork, &r.networks)
	}
	if err == nil {
		err = refresh(ctx, r, c, api.Kind_KIND_SECRET, (*api.Object).GetSecret, &r.secrets)
	}
	if err == nil {
		err = refresh(ctx, r, c, api.Kind_KIND_CONFIG, (*api.Object).GetConfig, &r.configs)
	}
	return err
}

// ownersAtOnce is the number of nodes or secrets whose exposures or versions one call asks for.
const ownersAtOnce = 250

// readNodes reads the nodes and their exposures.
func (r *reader) readNodes(ctx context.Context, c changes) error {
	if !c.touch(api.Kind_KIND_NODE) && !c.touch(api.Kind_KIND_EXPOSURE) {
		return nil
	}
	if err := refresh(ctx, r, c, api.Kind_KIND_NODE, (*api.Object).GetNode, &r.nodes); err != nil {
		return err
	}
	next := make(map[string][]*api.Exposure, len(r.nodes))
	var changed []string
	for id := range r.nodes {
		if had, known := r.exposures[id]; known && !c.all && !c.ids[api.Kind_KIND_EXPOSURE][id] {
			next[id] = had
		} else {
			next[id], changed = nil, append(changed, id)
		}
	}
	found, err := listOf(ctx, r, api.Kind_KIND_EXPOSURE, (*api.Object).GetExposure, changed, ownersAtOnce)
	for _, e := range found {
		next[e.GetNodeId()] = append(next[e.GetNodeId()], e)
	}
	r.exposures = next
	return err
}

// readVersions reads when the secrets got their current values. The records have no value.
func (r *reader) readVersions(ctx context.Context, c changes) error {
	if !c.touch(api.Kind_KIND_SECRET) {
		return nil
	}
	next := make(map[string]*api.SecretVersion, len(r.secrets))
	var changed []string
	for id, s := range r.secrets {
		if next[id] = r.versions[id]; next[id].GetVersion() != s.GetCurrentVersion() {
			changed = append(changed, id)
		}
	}
	found, err := listOf(ctx, r, api.Kind_KIND_SECRET_VERSION, (*api.Object).GetSecretVersion, changed, ownersAtOnce)
	for _, v := range found {
		if v.GetVersion() == r.secrets[v.GetSecretId()].GetCurrentVersion() {
			next[v.GetSecretId()] = v
		}
	}
	r.versions = next
	return err
}
