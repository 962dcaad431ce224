package policy

import (
	"slices"

	"warden"
	"warden/api"
)

// The roles of operators.
const (
	Viewer     = "viewer"
	Observer   = "observer"
	Drainer    = "drainer"
	Deployer   = "deployer"
	Maintainer = "maintainer"
	Backup     = "backup"
	Auditor    = "auditor"
	Admin      = "admin"
)

// Right is a group of things that a role may do.
type Right string

// The rights that roles consist of.
const (
	// View is the right to list, inspect and watch.
	View Right = "view"
	// Logs is the right to read the logs of tasks.
	Logs Right = "logs"
	// Read is the right to see the values of environment variables and config data, and to attach
	// to tasks. Every role with this right also has Logs.
	Read Right = "read"
	// Deploy is the right to change services, secrets, configs, networks and volumes, and to run
	// commands in tasks.
	Deploy Right = "deploy"
	// Drain is the right to change the availability of workers, and to remove them.
	Drain Right = "drain"
	// Maintain is the right to mint tokens for workers, and to approve, label and move workers.
	// Every role with this right also has Drain.
	Maintain Right = "maintain"
	// Audit is the right to read the audit log.
	Audit Right = "audit"
	// TakeBackups is the right to get backups, which only the holders of the backup keys can read.
	TakeBackups Right = "backup"
	// Administer is the right to do everything else.
	Administer Right = "administer"
)

// Role is one row of the table of roles.
type Role struct {
	Name   string
	Zoned  bool // a grant of this role names zones, and applies only in them
	Rights []Right
	Since  uint32 // the first apply version that has the role
}

// roles is the table of roles, from the least powerful to the most powerful. The rules of the
// replicated state use the table, so a change of a row needs a higher apply version.
var roles = []Role{
	{Viewer, true, []Right{View}, warden.OperatorsVersion},
	{Observer, true, []Right{View, Logs}, warden.GrantsVersion},
	{Drainer, true, []Right{View, Drain}, warden.GrantsVersion},
	{Deployer, true, []Right{View, Logs, Read, Deploy}, warden.OperatorsVersion},
	{Maintainer, true, []Right{View, Logs, Read, Deploy, Drain, Maintain}, warden.OperatorsVersion},
	{Backup, false, []Right{TakeBackups}, warden.BackupVersion},
	{Auditor, false, []Right{View, Audit}, warden.OperatorsVersion},
	{Admin, false, []Right{View, Logs, Read, Deploy, Drain, Maintain, Audit, TakeBackups, Administer}, warden.OperatorsVersion},
}

// Roles returns the table of roles, from the least powerful to the most powerful.
func Roles() []Role { return slices.Clone(roles) }

// RoleNamed returns the role with the name, and whether there is such a role.
func RoleNamed(name string) (Role, bool) {
	if i := slices.IndexFunc(roles, func(r Role) bool { return r.Name == name }); i >= 0 {
		return roles[i], true
	}
	return Role{}, false
}

// Holds reports whether the grants give the right in the zone. An empty zone asks for the right in
// the whole cluster.
func Holds(grants []*api.Grant, right Right, zone string) bool {
	return slices.ContainsFunc(grants, func(g *api.Grant) bool {
		r, _ := RoleNamed(g.GetRole())
		if !slices.Contains(r.Rights, right) {
			return false
		}
		if !r.Zoned {
			return true // The grant applies to the whole cluster.
		}
		return zone != "" && slices.Contains(g.GetZones(), zone)
	})
}
