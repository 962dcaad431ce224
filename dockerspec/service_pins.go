package dockerspec

import (
	"cmp"
	"fmt"

	"warden/api"
	"warden/internal/shellword"
	"warden/servicespec"
)

// OldVersions warns of each secret and config that spec pins to a version older than the newest.
// A rollback can pin a version, and Docker's spec can neither show nor release the pin. Without the
// warning, a user who has mended a secret would believe that the tasks have the new value.
//
// newest returns the newest version of the secret or config with the name, or 0 if it is unknown.
func OldVersions(spec *api.ServiceSpec, newest func(kind api.Kind, name string) uint64) (found Findings) {
	t := spec.GetTask()
	for i, r := range t.Files() {
		kind, noun, path := api.Kind_KIND_SECRET, "secret", secretsPath
		if i >= len(t.Secrets) {
			kind, noun, path = api.Kind_KIND_CONFIG, "config", configsPath
		}
		if r.Version == 0 {
			continue
		}
		if n := newest(kind, r.SecretName); n > r.Version {
			found = append(found, Finding{Field: path,
				Text: fmt.Sprintf("the tasks keep version %d of %s %s and do not get version %d, because a rollback or an operator has pinned the older version", r.Version, noun, r.SecretName, n),
				Hint: fmt.Sprintf("to follow the newest version, run `wardenctl service update --%s-add source=%s,target=%s,uid=%d,gid=%d,mode=%04o %s`",
					noun, r.SecretName, shellword.Quote(r.Target), r.Uid, r.Gid, cmp.Or(r.Mode, servicespec.DefaultFileMode(kind, t)), spec.Name)})
		}
	}
	return found
}
