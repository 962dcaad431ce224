package dockerapi

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

func updateNode(r *request) error {
	var spec swarm.NodeSpec
	if err := r.decode(&spec); err != nil {
		return err
	}
	version, err := r.objectVersion("node")
	if err != nil {
		return err
	}
	ref := r.id()
	if strings.EqualFold(string(spec.Role), string(swarm.NodeRoleManager)) {
		r.awaitReport(ref)
	}
	err = untilSettled(func() (uint64, error) {
		line, err := r.find(api.Kind_KIND_NODE, ref)
		if err != nil {
			return 0, err
		}
		n := line.GetObject().GetNode()
		ref = n.GetId()
		request, findings := dockerspec.ParseNode(&spec, n)
		if err := findings.Err("updating node " + n.GetHostname()); err != nil {
			return 0, err
		}
		if err := r.server.shown.check(version, n.GetId(), n.GetMeta(), dockerspec.FormatNodeSpec(n)); err != nil {
			return 0, err
		}
		reply, err := r.Control.UpdateNode(r.ctx, request)
		r.logWarnings("a node was updated", append(silentNote(reply.GetSilentManagers()), reply.GetWarnings()...), "node_id", ref, "hostname", n.GetHostname())
		return request.Version, namedError(err, ref, n.GetHostname())
	})
	if err != nil {
		return err
	}
	return r.reply(http.StatusOK, nil)
}

// awaitReport gives a worker that has just joined the time to report to the leader. Scripts promote
// a node right after its join, and managers promote only a node that is ready.
func (r *request) awaitReport(ref string) {
	for end := time.Now().Add(readyPatience); time.Now().Before(end); {
		line, err := r.peek(api.Kind_KIND_NODE, ref)
		if err != nil || line.GetObject().GetNode().GetDesiredRole() == api.Role_ROLE_MANAGER || hasReported(line) || !warden.Sleep(r.ctx, readyLook) {
			return
		}
	}
}

// removeNode logs the secrets that the node could read and the steps that remain for the user,
// because Docker's answer has no body.
func removeNode(r *request) error {
	line, err := r.find(api.Kind_KIND_NODE, r.id())
	if err != nil {
		return err
	}
	n := line.GetObject().GetNode()
	reply, err := r.Control.RemoveNode(r.ctx, &api.RemoveNodeRequest{Reference: n.GetId(), Force: r.flag("force")})
	if err != nil {
		return namedError(err, n.GetId(), n.GetHostname())
	}
	r.logWarnings("a node was removed", removalNotes(reply), "node_id", reply.GetId(), "hostname", reply.GetHostname())
	return r.reply(http.StatusOK, nil)
}

// exposuresLogged bounds the number of secrets that the log names for a removed node.
const exposuresLogged = 100

// removalNotes returns the notes that `wardenctl node rm` would print.
func removalNotes(reply *api.RemoveNodeReply) []string {
	notes := append(silentNote(reply.GetSilentManagers()), reply.GetWarnings()...)
	if all := reply.GetExposures(); len(all) > 0 {
		var names []string
		for _, e := range all[:min(len(all), exposuresLogged)] {
			names = append(names, fmt.Sprintf("%s@%d", cmp.Or(e.GetSecretName(), e.GetSecretId()), e.GetVersion()))
		}
		if len(all) > exposuresLogged {
			names = append(names, fmt.Sprintf("and %d more", len(all)-exposuresLogged))
		}
		notes = append(notes, "the node could read these secrets: "+strings.Join(names, ", "))
	}
	for _, c := range reply.GetCredentials() {
		notes = append(notes, "the host had: "+c.GetName()+": "+c.GetState())
	}
	for _, step := range reply.GetDone() {
		notes = append(notes, "done: "+step)
	}
	for _, step := range reply.GetTodo() {
		notes = append(notes, "to do: "+step)
	}
	return notes
}

// silentNote returns a warning that names the managers, or nil if there are none.
func silentNote(managers []string) []string {
	if len(managers) == 0 {
		return nil
	}
	return []string{"these managers have not confirmed the change: " + strings.Join(managers, ", ")}
}
