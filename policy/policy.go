// Package policy makes authorisation decisions: whether a subject may perform an action, whether a
// secret may enter a zone, and whether a task may run on a node. It returns each decision with its
// reason, and leaves enforcement to the caller.
//
// It does not admit nodes (package tokens), issue certificates (package ca) or check records. The
// caller has already authenticated the subject and looked up its record (I4). The package is pure:
// it has no I/O, clock or state.
//
// Invariants:
//   - Everything that the table does not allow is denied, including unknown actions and zones
//     (I11).
//   - Every denial has a reason.
package policy

import (
	"fmt"
	"slices"
	"strconv"

	"warden"
)

// Kinds of subjects.
const (
	// a local user, identified by the kernel (SO_PEERCRED); Name is the decimal uid
	KindUID      = "uid"
	KindNode     = "node"     // Name is the node ID in the leaf
	KindOperator = "operator" // Name comes from the leaf; operators cannot exist yet
)

// Subject is an authenticated caller. Name is never empty (I12).
type Subject struct{ Kind, Name string }

// String returns "kind:name".
func (s Subject) String() string { return s.Kind + ":" + s.Name }

// Decision says whether something is allowed, and why.
type Decision struct {
	Allow  bool
	Reason string
}

// Err returns nil if the decision allows the action. Otherwise it returns a CodeDenied error with
// op and the reason.
func (d Decision) Err(op string) error {
	if d.Allow {
		return nil
	}
	return warden.Errorf(warden.CodeDenied, op, "%s", d.Reason)
}

func allow(format string, args ...any) Decision { return Decision{true, fmt.Sprintf(format, args...)} }
func deny(format string, args ...any) Decision  { return Decision{false, fmt.Sprintf(format, args...)} }

// An action is the full gRPC method name of a call to one of these two services, which operators
// use.
const (
	control = "/warden.v1.Control/"
	local   = "/warden.v1.Local/"
)

// table lists the kinds of subjects that may perform each action. A local user is authorised by
// having access to the socket, which the socket's file mode and group control. Nodes may not call
// anything (I5). Remote operators will need their own doors.
var table = map[string][]string{
	control + "List":             {KindUID},
	control + "Browse":           {KindUID},
	control + "UpdateCluster":    {KindUID},
	control + "CreateToken":      {KindUID},
	control + "RevokeToken":      {KindUID},
	control + "UpdateNode":       {KindUID},
	control + "ApproveNode":      {KindUID},
	control + "RemoveNode":       {KindUID},
	control + "CreateZone":       {KindUID},
	control + "UpdateZone":       {KindUID},
	control + "RemoveZone":       {KindUID},
	control + "CreateNetwork":    {KindUID},
	control + "RemoveNetwork":    {KindUID},
	control + "DiagnoseNetwork":  {KindUID},
	control + "CreateService":    {KindUID},
	control + "UpdateService":    {KindUID},
	control + "ScaleService":     {KindUID},
	control + "RemoveService":    {KindUID},
	control + "RollBackService":  {KindUID},
	control + "RebalanceService": {KindUID},
	control + "ResolveImage":     {KindUID},
	control + "ExplainPlacement": {KindUID},
	control + "Images":           {KindUID},
	control + "CreateSecret":     {KindUID},
	control + "RotateSecret":     {KindUID},
	control + "RemoveSecret":     {KindUID},
	control + "LogIn":            {KindUID},
	control + "CreateConfig":     {KindUID},
	control + "RotateConfig":     {KindUID},
	control + "RemoveConfig":     {KindUID},
	control + "CreateVolume":     {KindUID},
	control + "RemoveVolume":     {KindUID},
	control + "RotateUnlockKey":  {KindUID},
	control + "RotateDEK":        {KindUID},
	control + "RequestIssuing":   {KindUID},
	control + "RotateCA":         {KindUID},
	control + "RotateIssuing":    {KindUID},
	control + "RotateTunnelKeys": {KindUID},
	// ResetTime must never be open to remote operators, because the validity of their certificates
	// depends on the time.
	control + "ResetTime":      {KindUID},
	control + "Status":         {KindUID},
	control + "Logs":           {KindUID},
	control + "Exec":           {KindUID},
	control + "Events":         {KindUID},
	control + "RevocationList": {KindUID},
	control + "InviteOperator": {KindUID},
	control + "UpdateOperator": {KindUID},
	control + "RemoveOperator": {KindUID},
	control + "WhoAmI":         {KindUID},
	control + "RenewKey":       {KindUID},
	control + "SearchAudit":    {KindUID},
	control + "ExportAudit":    {KindUID},
	control + "CheckAudit":     {KindUID},
	local + "Init":             {KindUID},
	local + "Join":             {KindUID},
	local + "Leave":            {KindUID},
	local + "Unlock":           {KindUID},
	local + "Info":             {KindUID},
	local + "Reconnect":        {KindUID},
}

// Actions returns all known actions, sorted.
func Actions() []string {
	var all []string
	for a := range table {
		all = append(all, a)
	}
	slices.Sort(all)
	return all
}

// Decide decides whether s may perform action, such as "/warden.v1.Control/CreateSecret", on
// resource. resource is a reference to an object, or empty. It does not affect the decision yet,
// and only appears in the reason.
func Decide(s Subject, action, resource string) Decision {
	kinds, known := table[action]
	switch {
	case !known:
		return deny("the action %q is unknown", warden.Clip(action))
	case s.Kind == KindUID && !validUID(s.Name):
		return deny("the caller is not identified")
	case slices.Contains(kinds, s.Kind):
		return allow("%s may %s%s: it has access to the local socket", s, action, of(resource))
	case s.Kind == KindNode:
		return deny("a node may not %s%s: nodes may not use the control API", action, of(resource))
	case s.Kind == KindOperator:
		return deny("operators may not %s%s yet", action, of(resource))
	}
	return deny("subjects of kind %q may not %s", warden.Clip(s.Kind), action)
}

func validUID(s string) bool {
	n, err := strconv.ParseUint(s, 10, 32)
	return err == nil && strconv.FormatUint(n, 10) == s
}

func of(resource string) string {
	if resource == "" {
		return ""
	}
	return fmt.Sprintf(" %q", warden.Clip(resource))
}

// SecretMayEnter decides whether a secret that is restricted to secretZones may enter nodeZone.
// Empty secretZones allow every zone. known reports whether a zone is declared. The decision is a
// denial if any of the zones is undeclared, or if known is nil (I6, I11).
func SecretMayEnter(secretZones []string, nodeZone string, known func(zone string) bool) Decision {
	if d := declared(nodeZone, "the node's", known); !d.Allow {
		return d
	}
	for _, z := range secretZones {
		if d := declared(z, "the secret's", known); !d.Allow {
			return d
		}
	}
	switch {
	case len(secretZones) == 0:
		return allow("it may enter any zone")
	case slices.Contains(secretZones, nodeZone):
		return allow("it may enter zone %q", nodeZone)
	case len(secretZones) == 1:
		return deny("it may enter zone %q only, not %q", secretZones[0], nodeZone)
	}
	return deny("zone %q is not among the %d zones that it may enter", nodeZone, len(secretZones))
}

// TaskMayRun decides whether a task in taskZone may run on a node in nodeZone. The zones must be
// equal and declared.
func TaskMayRun(taskZone, nodeZone string, known func(zone string) bool) Decision {
	if d := declared(taskZone, "the task's", known); !d.Allow {
		return d
	}
	if d := declared(nodeZone, "the node's", known); !d.Allow {
		return d
	}
	if taskZone != nodeZone {
		return deny("the task is in zone %q, the node in zone %q", taskZone, nodeZone)
	}
	return allow("task and node are in zone %q", nodeZone)
}

func declared(zone, whose string, known func(string) bool) Decision {
	switch {
	case zone == "":
		return deny("%s zone is not set", whose)
	case known == nil:
		return deny("the list of declared zones is missing")
	case !known(zone):
		return deny("%s zone %q is not declared", whose, warden.Clip(zone))
	}
	return allow("")
}
