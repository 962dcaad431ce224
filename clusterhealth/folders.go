package clusterhealth

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"warden/api"
	"warden/internal/namelist"
)

// folderOwnersMax bounds the operators that FolderOwners names.
const folderOwnersMax = 100

// FolderOwners names the operators whose folders for Docker's clients stop working when the API CA
// is replaced, or returns "" if there are none. The export of a static key leaves no record, so
// each static key counts. An operator who has only a subject does not count, because that
// operator's clients trust another CA.
func FolderOwners(c *api.Cluster, operators []*api.Operator, now time.Time) string {
	if len(c.GetApiCaCert()) == 0 {
		return ""
	}
	var owners []string
	for _, o := range operators {
		var exported, static int
		for _, k := range o.GetKeys() {
			switch {
			case k.GetExpiresNs() <= now.UnixNano():
			case k.GetOidc() != nil: // Such a key ends within hours anyway.
			case k.GetParentId() != "":
				exported++
			case k.GetStatic():
				static++
			}
		}
		if keys := append(keyCount(exported, "exported"), keyCount(static, "static")...); len(keys) > 0 {
			owners = append(owners, fmt.Sprintf("%s (%s)", o.GetName(), strings.Join(keys, " and ")))
		}
	}
	slices.Sort(owners)
	return namelist.Some(owners, folderOwnersMax)
}

func keyCount(n int, kind string) []string {
	if n == 0 {
		return nil
	}
	return []string{namelist.Plural(n, kind+" key", kind+" keys")}
}
