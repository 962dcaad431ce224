package logforward

import (
	"path/filepath"
	"strings"
	"testing"

	"warden/api"
)

func TestDestinationOfAServiceObeysTheEgressList(t *testing.T) {
	t.Parallel()
	all, own := newReceiver(t).start(), newReceiver(t).start()
	policy := func(listed bool, entries ...string) *api.TaskPolicy {
		return &api.TaskPolicy{LogForward: all.destination(), LogDestinations: []string{own.destination()},
			EgressListed: listed, EgressAllowed: entries}
	}
	isRefused := func(t *api.LogTrouble) bool {
		return t.Destination == own.destination() && strings.Contains(t.Failure, "--egress-add "+own.address+"/tcp pci")
	}
	stateFile, log := filepath.Join(t.TempDir(), "state"), newLog()
	f, stop := start(t, stateFile, nil)
	f.Rule("pci", policy(false))
	f.Add(record("t1", own.destination()), log)
	log.print(0, "a")
	own.await("a")
	awaitDelivered(t, f, "t1", own.destination(), 1)

	// The list cuts the open connection. The destination of the whole zone needs no entry.
	f.Rule("pci", policy(true))
	log.print(0, "b")
	all.await("a", "b")
	awaitTrouble(t, f, "the list refuses the destination", isRefused)

	// The next daemon has the list before it has a manager.
	stop()
	f, _ = start(t, stateFile, map[string]Log{"t1": log})
	awaitTrouble(t, f, "the stored list refuses the destination", isRefused)
	own.await("a")

	f.Rule("pci", policy(true, own.address+"/tcp"))
	own.await("a", "b")
}

// The list decides about the address that a name has when the node dials.
func TestEgressListSeesTheResolvedAddress(t *testing.T) {
	t.Parallel()
	const destination = "tcp://localhost:5514"
	f, _ := start(t, "", nil)
	f.Rule("pci", &api.TaskPolicy{LogDestinations: []string{destination}, EgressListed: true})
	f.Add(record("t1", destination), newLog())
	awaitTrouble(t, f, "the list refuses the address", func(t *api.LogTrouble) bool {
		return strings.Contains(t.Failure, "does not allow 127.0.0.1:5514/tcp") || strings.Contains(t.Failure, "does not allow [::1]:5514/tcp")
	})
}

func TestDestinationOfAnAllowanceNeedsNoEntry(t *testing.T) {
	t.Parallel()
	own, log, task := newReceiver(t).start(), newLog(), record("t1", "")
	task.Spec.LogForward = &api.LogForward{Destination: own.destination()}
	f, _ := start(t, "", nil)
	f.Rule("pci", &api.TaskPolicy{EgressListed: true,
		ProtectedServices: []*api.ProtectedService{{Name: task.ServiceName, LogDestinations: []string{own.destination()}}}})
	f.Add(task, log)
	log.print(0, "a")
	own.await("a")
}
