package servicespec

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"path"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/lazy"
)

var nameWord = lazy.Regexp(`[a-z0-9]+`)

// ChooseName returns a name for a service that was given none, such as nginx-3fa85f64. The suffix
// comes from the request ID, so that a repeated command asks for the same service. Pure.
func ChooseName(t *api.TaskSpec, requestID string) string {
	const stemMax = 32
	stem, _, _ := strings.Cut(t.GetImage(), "@")
	if stem == warden.HostImage && len(t.GetCommand()) > 0 {
		stem = t.GetCommand()[0]
	}
	stem, _, _ = strings.Cut(path.Base(stem), ":")
	stem = strings.Join(nameWord().FindAllString(strings.ToLower(stem), -1), "-")
	stem = strings.TrimRight(stem[:min(len(stem), stemMax)], "-")
	sum := sha256.Sum256([]byte(requestID))
	return fmt.Sprintf("%s-%x", cmp.Or(stem, "service"), sum[:4])
}
