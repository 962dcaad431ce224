package dockerapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/network"

	"warden"
	"warden/api"
)

// pruneNetworks removes the matching networks that no service uses. It skips the networks
// that the caller may not remove.
func pruneNetworks(r *request) error {
	selects, err := r.pruneFilter()
	if err != nil {
		return err
	}
	used, err := usedNetworks(r)
	if err != nil {
		return err
	}
	lines, err := r.all(api.Kind_KIND_NETWORK)
	if err != nil {
		return err
	}
	report := network.PruneReport{NetworksDeleted: []string{}}
	var denied error
	for _, line := range lines {
		n := showNetwork(line.Object.GetNetwork())
		if used[n.ID] || !selects(n.Created, n.filterLabels) {
			continue
		}
		_, err := r.Control.RemoveNetwork(r.ctx, &api.ReferenceRequest{Reference: n.ID})
		switch warden.CodeOf(api.FromError(err)) {
		case "":
			report.NetworksDeleted = append(report.NetworksDeleted, n.Name)
		case warden.CodeDenied:
			denied = namedError(err, n.ID, n.Name)
		case warden.CodeInUse, warden.CodeNotFound:
		default:
			return namedError(err, n.ID, n.Name)
		}
	}
	if denied != nil && len(report.NetworksDeleted) == 0 {
		return denied
	}
	return r.reply(http.StatusOK, report)
}

// pruneFilter returns a function that reports whether the request's filter selects an object.
func (r *request) pruneFilter() (selects func(created time.Time, labels map[string]string) bool, err error) {
	wanted, err := r.filters("label", "label!", "until")
	if err != nil {
		return nil, err
	}
	var until int64
	if values := wanted["until"]; len(values) > 1 {
		return nil, dockerError(http.StatusBadRequest, "more than one until filter specified")
	} else if len(values) == 1 {
		// An empty value must not select everything.
		if until, err = parseTime("until", values[0], time.Now()); until == 0 {
			return nil, cmp.Or(err, dockerError(http.StatusBadRequest, "invalid filter: until has no value"))
		}
	}
	return func(created time.Time, labels map[string]string) bool {
		return (until == 0 || !created.After(time.Unix(0, until))) && wanted.engineLabels("label", labels) &&
			(len(wanted["label!"]) == 0 || !wanted.engineLabels("label!", labels))
	}, nil
}
