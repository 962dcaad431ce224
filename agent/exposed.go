package agent

import (
	"context"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/executor"
)

// readExposed puts the ports that the task's image declares into the task's status, if the record
// asks for them and they are not known yet. Ports of other protocols than TCP and UDP are left out.
func (t *task) readExposed(ctx context.Context, e executor.Task) error {
	t.a.mu.Lock()
	wanted := t.exposed == nil && t.record.GetSpec().GetContainer().GetReportExposed()
	t.a.mu.Unlock()
	exposer, able := e.(executor.Exposer)
	if !wanted || !able {
		return nil
	}
	declared, err := exposer.Exposed(ctx)
	if err != nil {
		return err
	}
	ports := []*api.HostPort{}
	for _, text := range declared {
		number, word, _ := strings.Cut(text, "/")
		port, err := strconv.ParseUint(number, 10, 16)
		for _, protocol := range []api.Protocol{api.Protocol_PROTOCOL_TCP, api.Protocol_PROTOCOL_UDP} {
			if err == nil && word == protocol.Word() {
				ports = append(ports, &api.HostPort{Protocol: protocol, Port: uint32(port)})
			}
		}
	}
	if len(ports) > warden.FewPortsMax {
		t.a.cfg.Logger.Warn("the task's image declares more ports than a node reports", "task_id", t.id, "ports", len(ports), "limit", warden.FewPortsMax)
		ports = ports[:warden.FewPortsMax]
	}
	t.a.mu.Lock()
	defer t.a.mu.Unlock()
	t.exposed = ports
	t.retell()
	return nil
}

// expose reads the image's ports if the start of the task has not done so. An adopted task has to
// wait for its record first.
func (t *task) expose(ctx context.Context) {
	if t.a.await(ctx, func() bool { return t.record != nil }) {
		t.insist(ctx, "reading the ports of a task's image", func() error { return t.readExposed(ctx, t.exec) })
	}
}

// imageCommand returns the words of the command line that a task's image has supplied, or nil if
// they are not known. started may be nil.
func imageCommand(started executor.Task) []string {
	if e, able := started.(executor.ImageCommander); able {
		return api.CutCommand(e.ImageCommand())
	}
	return nil
}
