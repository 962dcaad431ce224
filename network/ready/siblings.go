package ready

import (
	"slices"
	"sync"

	"warden/api"
)

// siblings knows on which ports the ready tasks of each service listen, on all nodes. The zero
// value knows no task. Safe for concurrent use.
type siblings struct {
	mu     sync.Mutex                   // guards the fields below
	tasks  map[string]*api.TaskEndpoint // the ready tasks, by ID
	counts map[countOf]int
}

// countOf is a key of siblings.counts. Its value is the number of ready tasks of the service that
// do not listen on the port. A key without a port counts all ready tasks of the service. For
// IPv6, only the tasks that take IPv6 clients count.
type countOf struct {
	service  string
	isIPv6   bool
	protocol api.Protocol
	port     uint32
}

// put replaces the endpoint of a task. A task that is nil or not ready is forgotten.
func (s *siblings) put(id string, t *api.TaskEndpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks == nil {
		s.tasks, s.counts = map[string]*api.TaskEndpoint{}, map[countOf]int{}
	}
	if old := s.tasks[id]; old != nil {
		s.count(old, -1)
		delete(s.tasks, id)
	}
	if t.GetReady() {
		s.count(t, 1)
		s.tasks[id] = t
	}
}

func (s *siblings) count(t *api.TaskEndpoint, n int) {
	s.countFamily(t.GetServiceId(), false, t.GetSilent(), n)
	if t.GetIpv6() != nil {
		s.countFamily(t.GetServiceId(), true, t.GetIpv6().GetSilent(), n)
	}
}

func (s *siblings) countFamily(service string, isIPv6 bool, silent []*api.HostPort, n int) {
	add := func(p *api.HostPort) {
		of := countOf{service, isIPv6, p.GetProtocol(), p.GetPort()}
		if s.counts[of] += n; s.counts[of] == 0 {
			delete(s.counts, of)
		}
	}
	add(nil)
	for _, p := range silent {
		add(p)
	}
}

// listenOnAny reports whether one of the ports is open in every ready task of the service. It
// returns false if no task is ready. A port that only some tasks open, such as a leader's, does not
// count.
func (s *siblings) listenOnAny(service string, isIPv6 bool, ports []*api.HostPort) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[countOf{service: service, isIPv6: isIPv6}] > 0 && slices.ContainsFunc(ports, func(p *api.HostPort) bool {
		return s.counts[countOf{service, isIPv6, p.GetProtocol(), p.GetPort()}] == 0
	})
}
