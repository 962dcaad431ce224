package networks

import (
	"fmt"
	"slices"

	"warden/api"
)

// silentPorts names the published ports on which none of the ready tasks of a service listens.
func (d *diagnosis) silentPorts(s *api.Service, tasks []*api.Task) {
	ready := slices.DeleteFunc(slices.Clone(tasks), func(t *api.Task) bool { return !t.GetStatus().GetReady() })
	if len(ready) == 0 {
		return // another finding says why
	}
	silent := slices.DeleteFunc(slices.Clone(ready[0].GetStatus().GetSilent()), func(p *api.HostPort) bool {
		return slices.ContainsFunc(ready, func(t *api.Task) bool { return !p.In(t.GetStatus().GetSilent()) })
	})
	if name := s.GetSpec().GetName(); len(silent) > 0 {
		d.find(nil, "silent-port",
			fmt.Sprintf("make the program listen there, or stop publishing the port: `wardenctl service update --publish-rm %s %s`",
				silent[0].Text(), name),
			"in the tasks of service %s, %s or over IPv6", name, api.SilenceText(silent))
	}
}
