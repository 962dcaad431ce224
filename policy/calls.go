package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
)

// An action is the full gRPC method name of a call to one of these two services.
const (
	control = "/warden.v1.Control/"
	local   = "/warden.v1.Local/"
)

// scope says where an operator must hold the right that a call needs.
type scope int

const (
	// atSocket calls are never open to operators.
	atSocket scope = iota
	// inCluster calls need the right in the whole cluster.
	inCluster
	// inZone calls need the right in at least one zone. The caller of this package must then check
	// the zone of each record that the call reads or changes.
	inZone
	// anyOperator calls need no grant.
	anyOperator
)

// need is what an operator must hold to make a call.
type need struct {
	scope scope
	right Right
	what  string // completes "alice may not …"
}

// table lists what each action needs. A local user may perform all of them, and is authorised by
// having access to the socket, which the socket's file mode and group control. Nodes may not call
// anything (I5).
var table = map[string]need{
	control + "WhoAmI":    {anyOperator, "", "show the caller"},
	control + "RenewKey":  {anyOperator, "", "renew a key"},
	control + "ExportKey": {anyOperator, "", "export a key"},

	control + "ReportRefusal": {anyOperator, "", "report a refusal"},

	control + "List":             {inZone, View, "list or inspect anything"},
	control + "Browse":           {inZone, View, "list or inspect anything"},
	control + "Status":           {inZone, View, "see the cluster's status"},
	control + "Events":           {inZone, View, "watch events"},
	control + "ExplainPlacement": {inZone, View, "see where tasks can run"},
	control + "Images":           {inZone, View, "list images"},
	control + "RevocationList":   {inCluster, View, "get the revocation list"},
	control + "Logs":             {inZone, Read, "read logs"},
	control + "Attach":           {inZone, Read, "attach to tasks"},

	control + "VerifyZone":  {inZone, View, "verify zones"},
	control + "ReadCharter": {inZone, Deploy, "read charters"},
	control + "PushCharter": {inZone, Deploy, "push charters"},

	control + "CreateService":      {inZone, Deploy, "create services"},
	control + "UpdateService":      {inZone, Deploy, "update services"},
	control + "ScaleService":       {inZone, Deploy, "scale services"},
	control + "RemoveService":      {inZone, Deploy, "remove services"},
	control + "RollBackService":    {inZone, Deploy, "roll back services"},
	control + "RebalanceService":   {inZone, Deploy, "rebalance services"},
	control + "CheckPlan":          {inZone, Deploy, "deploy stacks"},
	control + "ResolveImage":       {inZone, Deploy, "deploy images"},
	control + "Exec":               {inZone, Deploy, "run commands in tasks"},
	control + "SignalTask":         {inZone, Deploy, "send signals to tasks"},
	control + "RemoveTask":         {inZone, Deploy, "remove tasks"},
	control + "CreateSecret":       {inZone, Deploy, "create secrets"},
	control + "RotateSecret":       {inZone, Deploy, "rotate secrets"},
	control + "UpdateSecret":       {inZone, Deploy, "update secrets"},
	control + "UpdateConfig":       {inZone, Deploy, "update configs"},
	control + "RemoveSecret":       {inZone, Deploy, "remove secrets"},
	control + "LogIn":              {inZone, Deploy, "store logins for registries"},
	control + "CreateConfig":       {inZone, Deploy, "create configs"},
	control + "RotateConfig":       {inZone, Deploy, "rotate configs"},
	control + "RemoveConfig":       {inZone, Deploy, "remove configs"},
	control + "CreateNetwork":      {inZone, Deploy, "create networks"},
	control + "RemoveNetwork":      {inZone, Deploy, "remove networks"},
	control + "DiagnoseNetwork":    {inZone, Deploy, "diagnose networks"},
	control + "CreateVolume":       {inZone, Deploy, "create volumes"},
	control + "AcceptEmptyVolumes": {inZone, Deploy, "accept empty volumes"},
	control + "RemoveVolume":       {inZone, Deploy, "remove volumes"},

	control + "CreateToken": {inZone, Maintain, "mint join tokens"},
	control + "RevokeToken": {inZone, Maintain, "revoke join tokens"},
	control + "UpdateNode":  {inZone, Maintain, "change nodes"},
	control + "ApproveNode": {inZone, Maintain, "approve nodes"},
	control + "RemoveNode":  {inZone, Maintain, "remove nodes"},

	control + "SearchAudit": {inCluster, Audit, "read the audit log"},
	control + "ExportAudit": {inCluster, Audit, "export the audit log"},
	control + "CheckAudit":  {inCluster, Audit, "verify the audit log"},

	control + "CreateBackup": {inCluster, TakeBackups, "create backups"},
	// A recipient can read every secret and key.
	control + "AddBackupRecipient":    {inCluster, Administer, "add backup recipients"},
	control + "RemoveBackupRecipient": {inCluster, Administer, "remove backup recipients"},

	control + "IdentityStatus": {inZone, View, "see the workload CA"},
	control + "RotateIdentity": {inCluster, Administer, "rotate the workload CA"},
	control + "IssueIdentity":  {inCluster, Administer, "issue certificates for outside hosts"},

	control + "UpdateCluster":    {inCluster, Administer, "change the cluster's settings"},
	control + "Resume":           {inCluster, Administer, "resume a restored cluster"},
	control + "ApproveKey":       {inCluster, Administer, "approve a key that the backup does not know"},
	control + "CreateZone":       {inCluster, Administer, "create zones"},
	control + "UpdateZone":       {inCluster, Administer, "change zones"},
	control + "RemoveZone":       {inCluster, Administer, "remove zones"},
	control + "RotateUnlockKey":  {inCluster, Administer, "rotate the unlock key"},
	control + "RotateDEK":        {inCluster, Administer, "rotate the managers' disk keys"},
	control + "RequestIssuing":   {inCluster, Administer, "request an issuing CA"},
	control + "RotateCA":         {inCluster, Administer, "change the CA"},
	control + "RotateIssuing":    {inCluster, Administer, "rotate the issuing CA"},
	control + "RotateTunnelKeys": {inCluster, Administer, "rotate the tunnel keys"},
	control + "InviteOperator":   {inCluster, Administer, "invite operators"},
	control + "CreateOperator":   {inCluster, Administer, "create operators"},
	control + "UpdateOperator":   {inCluster, Administer, "change operators"},
	control + "RemoveOperator":   {inCluster, Administer, "remove operators"},

	// ResetTime must never be open to operators, because the validity of their keys depends on the
	// time.
	control + "ResetTime": {atSocket, "", "take the cluster's time back"},
	local + "Init":        {atSocket, "", "create a cluster"},
	local + "Join":        {atSocket, "", "make a node join"},
	local + "Leave":       {atSocket, "", "make a node leave"},
	local + "Unlock":      {atSocket, "", "unlock a node"},
	local + "Info":        {atSocket, "", "inspect a daemon"},
	local + "Reconnect":   {atSocket, "", "reconnect a node"},

	local + "SetGuard":          {atSocket, "", "change the guard of a host"},
	local + "RemoveLocalVolume": {atSocket, "", "delete a volume of a guarded host"},
}

// Permit returns nil if the grants let the named operator make the call. For a call that concerns
// zones, this is only the first check: see Require. zone is the zone that the request names, or
// empty, and only appears in the refusal. Errors: CodeDenied.
func Permit(name string, grants []*api.Grant, action, zone string) error {
	n, known := table[action]
	switch {
	case !known:
		return warden.Errorf(warden.CodeDenied, "", "the action %q is unknown", warden.Clip(action))
	case n.scope == atSocket:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "only a user at the node's own socket may %s", n.what),
			"run the command on the node, or add `--host ssh://NODE`")
	case n.scope == anyOperator, Holds(grants, n.right, ""), n.scope == inZone && len(ZonesWith(grants, n.right)) > 0:
		return nil
	case n.scope == inCluster:
		return Refuse(name, n.what, n.right, "")
	}
	if warden.CheckName("zone", zone) != nil {
		zone = ""
	}
	if own := ZonesWith(grants, View); zone == "" && len(own) == 1 {
		zone = own[0]
	}
	return Refuse(name, n.what, n.right, cmp.Or(zone, "ZONE"))
}

// Require returns nil if the grants give the named operator the right in the zone. An empty
// zone asks for the right in the whole cluster. The refusal names the missing grant, and its hint
// names the command that gives it. Errors: CodeDenied.
func Require(name string, grants []*api.Grant, right Right, zone string) error {
	if Holds(grants, right, zone) {
		return nil
	}
	what := map[Right]string{View: "view", Read: "read logs, variables and config data", Deploy: "deploy", Maintain: "maintain nodes", Audit: "read the audit log"}[right]
	switch {
	case what == "":
		what = "do this"
	case right == Audit:
	case zone == "":
		what += " in all zones"
	default:
		what += " in zone " + warden.Clip(zone)
	}
	return Refuse(name, what, right, warden.Clip(zone))
}

// Refuse returns the refusal for an operator who lacks the right in the zone. what completes the
// sentence "alice may not …". The refusal names the least powerful role that would help.
func Refuse(name, what string, right Right, zone string) error {
	grant := &api.Grant{Role: Admin}
	if i := slices.IndexFunc(roles, func(r Role) bool { return slices.Contains(r.Rights, right) && (zone != "" || !r.Zoned) }); i >= 0 {
		if grant.Role = roles[i].Name; roles[i].Zoned {
			grant.Zones = []string{zone}
		}
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "%s may not %s: the grant %s is missing", name, what, grant.Text()),
		fmt.Sprintf("an admin can give it with `wardenctl operator update %s --grant-add %s`", name, grant.Text()))
}

// ZonesWith returns the zones that the grants name together with the right, sorted and distinct.
// Grants for the whole cluster name no zones.
func ZonesWith(grants []*api.Grant, right Right) (zones []string) {
	for _, g := range grants {
		if r, _ := RoleNamed(g.GetRole()); r.Zoned && slices.Contains(r.Rights, right) {
			zones = append(zones, g.GetZones()...)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// OwnZone returns the zone for a new object whose request names none. That is the only zone in
// which the grants give the right. It returns "" if they give the right in all zones or in none, so
// that the usual default applies. Errors: CodeInvalid if there are several such zones.
func OwnZone(grants []*api.Grant, right Right) (string, error) {
	switch zones := ZonesWith(grants, right); {
	case Holds(grants, right, "") || len(zones) == 0:
		return "", nil
	case len(zones) == 1:
		return zones[0], nil
	default:
		return "", warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the zone is missing, and you have grants for several"),
			"add --zone with one of these: "+strings.Join(zones, ", "))
	}
}
