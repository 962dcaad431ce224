package dockerapi

import (
	"errors"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// taken reports whether a creation has failed because the caller can see an object of this name.
// Scripts look for Swarm's words in that case. The manager's words explain any other conflict, such
// as a name that differs only in case.
func (r *request) taken(kind api.Kind, name string, err error) bool {
	if warden.CodeOf(api.FromError(err)) != warden.CodeExists {
		return false
	}
	line, err := r.peek(kind, name)
	return err == nil && line.Object.GetSecret().GetLogin() == nil
}

// namedError replaces an object's ID by its name in the text of a manager's error. Calls name
// objects by ID, but users know them by name. It returns nil if err is nil.
func namedError(err error, id, name string) error {
	if err = api.FromError(err); err == nil || name == "" {
		return err
	}
	return &warden.Error{Code: warden.CodeOf(err), Err: errors.New(strings.ReplaceAll(err.Error(), id, name)), HintText: warden.HintOf(err)}
}

// withZoneHint replaces the hint if a network, secret or config was denied in the default zone
// because the request names no zone. The manager's hint would only ask for a grant in that zone.
func withZoneHint(err error, opt dockerspec.Options, labels map[string]string) error {
	if err = api.FromError(err); warden.CodeOf(err) != warden.CodeDenied || opt.Zone != "" || labels[dockerspec.ZonesLabel] != "" {
		return err
	}
	return warden.Hint(err, "the request names no zone: choose one with the label "+dockerspec.ZonesLabel+
		" or the header "+zoneHeader+"; `wardenctl whoami` shows your grants")
}
