package specrule

import (
	"fmt"
	"strings"
)

// NamedServices returns the names of the services that affinities name one by one.
func NamedServices(affinities []string) (names []string) {
	for _, a := range affinities {
		if name, ok := strings.CutPrefix(a, "service=="); ok {
			names = append(names, name)
		}
	}
	return names
}

// StrangerWarning says that an affinity names a service that does not exist. That is no refusal,
// because the service may be created later.
func StrangerWarning(stranger, service string) string {
	return fmt.Sprintf("there is no service %s yet, but service %s names it in an affinity", stranger, service)
}
