package names

import (
	"strings"

	"github.com/miekg/dns"

	"warden/api"
)

// Reserve keeps the server from forwarding the names for which isReserved returns true. Such a name
// does not exist unless the network state has it. isReserved gets the name in lower case, and the
// network IDs and search domains of the task that asks.
func (s *Server) Reserve(isReserved func(name string, networks, searches []string) bool) {
	s.knowing.Lock()
	defer s.knowing.Unlock()
	s.isReserved = isReserved
}

// searchesOf returns the search domains that the task may use. r holds the node's resolvers.
func (r *resolvers) searchesOf(task *api.Task) []string {
	searches := task.GetSpec().GetContainer().GetDnsSearches()
	if node, err := dns.ClientConfigFromFile(r.file); len(searches) == 0 && err == nil {
		searches = node.Search
	}
	// Without a search list, resolvers use the domain of the host name; see resolv.conf(5).
	if _, domain, _ := strings.Cut(task.Hostname(), "."); domain != "" && len(searches) == 0 {
		return []string{domain}
	}
	return searches
}
