package api

import "slices"

// ShareServers returns the servers from which a task mounts network shares, sorted and each once.
func (s *TaskSpec) ShareServers() (servers []string) {
	for _, m := range s.mounts() {
		if !m.IsShare() {
			continue
		}
		if share, err := m.Share(); err == nil {
			servers = append(servers, share.Server)
		}
	}
	slices.Sort(servers)
	return slices.Compact(servers)
}
