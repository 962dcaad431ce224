package specrule

import (
	"cmp"
	"fmt"

	"warden/api"
	"warden/servicespec"
)

// Following returns the value for --secret-add or --config-add that gives tasks of t the same file
// and variable as r, but follows the current version.
func Following(kind api.Kind, r *api.SecretReference, t *api.TaskSpec) string {
	mode := cmp.Or(r.GetMode(), servicespec.DefaultFileMode(kind, nil))
	usualFile := r.GetTarget() == servicespec.DefaultTarget(kind, r.GetSecretName()) && mode == servicespec.DefaultFileMode(kind, t)
	if usualFile && r.GetUid() == 0 && r.GetGid() == 0 && r.GetEnv() == "" {
		return r.GetSecretName()
	}
	text := fmt.Sprintf("source=%s,target=%s,uid=%d,gid=%d,mode=%04o", r.GetSecretName(), r.GetTarget(), r.GetUid(), r.GetGid(), mode)
	if r.GetEnv() != "" {
		text += ",env=" + r.GetEnv()
	}
	return text
}
