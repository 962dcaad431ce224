package convert

import (
	"slices"
	"syscall"

	"warden"
	"warden/internal/placing/rootless"
)

// TPMGroup returns the group that the account must join to use the TPM at path, or "" if it needs
// none. It changes nothing, and the account need not exist. Errors: CodePermissions.
func TPMGroup(path string) (string, error) {
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil {
		return "", warden.Recode(warden.CodePermissions, "reading the group of "+path, err)
	}
	isForAll := stat.Mode&0o006 == 0o006
	if isForAll || accountCanUse(path) {
		return "", nil
	}
	group, err := run("stat", "--dereference", "--format=%G", "--", path)
	if err != nil {
		return "", err
	}
	isForGroup := stat.Mode&0o060 == 0o060
	givesMore := stat.Gid == 0 || slices.Contains(rootless.AdminGroups, group)
	if !isForGroup || givesMore || slices.Contains(ids("-G"), stat.Gid) {
		return "", warden.Hint(warden.Errorf(warden.CodePermissions, "", "%s cannot use %s, which belongs to the group %s", Account, path, group),
			"let the group tss read and write the device, and repeat this command. On Debian and Ubuntu, the package tpm-udev does that")
	}
	return group, nil
}

func accountCanUse(path string) bool {
	uid, gid := ids("-u"), ids("-g")
	if len(uid) != 1 || len(gid) != 1 {
		return false
	}
	account := Owner{int(uid[0]), int(gid[0])}
	return account.can("-r", path) && account.can("-w", path)
}

// JoinGroup adds the account to a group, and creates the account if it is missing.
func JoinGroup(group string) error {
	if _, err := MakeAccount(); err != nil {
		return err
	}
	_, err := run("usermod", "--append", "--groups", group, Account)
	return err
}
