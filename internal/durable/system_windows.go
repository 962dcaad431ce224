package durable

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"warden"
)

// busyMax is how long a rename waits for other programs, such as a virus scanner, to close the
// file.
const busyMax = 2 * time.Second

// CreatePrivate creates a file that only its owner can open, and opens the file for writing. It
// fails if path exists.
func CreatePrivate(path string) (*os.File, error) {
	private, err := privateAttributes("")
	if err != nil {
		return nil, err
	}
	return open(path, windows.GENERIC_READ|windows.GENERIC_WRITE, windows.CREATE_NEW, private)
}

// SyncDir only checks that the directory exists. Windows has no documented call that syncs a
// directory, so WriteFile has its rename written through instead.
func SyncDir(path string) error {
	if _, err := os.Stat(path); err != nil {
		return fail("syncing directory "+path, err)
	}
	return nil
}

// openNoFollow opens path for reading. It fails with ELOOP on a symlink.
func openNoFollow(path string) (*os.File, error) {
	f, err := open(path, windows.GENERIC_READ, windows.OPEN_EXISTING, nil)
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		f.Close()
		return nil, syscall.ELOOP
	}
	return f, nil
}

// open opens a symlink itself, and lets the file be renamed while it is open.
func open(path string, access, disposition uint32, attributes *windows.SecurityAttributes) (*os.File, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	h, err := windows.CreateFile(name, access, windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE|windows.FILE_SHARE_DELETE, attributes,
		disposition, windows.FILE_ATTRIBUTE_NORMAL|windows.FILE_FLAG_OPEN_REPARSE_POINT|windows.FILE_FLAG_BACKUP_SEMANTICS, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(h), path), nil
}

func mkdir(path string) error {
	private, err := privateAttributes("OICI") // files and directories inherit the list
	if err != nil {
		return err
	}
	name, err := windows.UTF16PtrFromString(path)
	if err == nil {
		err = windows.CreateDirectory(name, private)
	}
	if err != nil {
		return &fs.PathError{Op: "mkdir", Path: path, Err: err}
	}
	return nil
}

// rename returns when the new name is on disk. Windows cannot replace a file that is open, so
// rename tries again for busyMax.
func rename(from, to string) error {
	source, err := windows.UTF16PtrFromString(from)
	if err != nil {
		return err
	}
	target, err := windows.UTF16PtrFromString(to)
	if err != nil {
		return err
	}
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		err := windows.MoveFileEx(source, target, windows.MOVEFILE_REPLACE_EXISTING|windows.MOVEFILE_WRITE_THROUGH)
		if err == nil {
			return nil
		}
		if err != windows.ERROR_ACCESS_DENIED && err != windows.ERROR_SHARING_VIOLATION || time.Since(start) > busyMax {
			return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
		}
	}
}

func isFull(err error) bool {
	return errors.Is(err, windows.ERROR_DISK_FULL) || errors.Is(err, windows.ERROR_HANDLE_DISK_FULL)
}

// currentUser returns the SID of this process's user.
func currentUser() (*windows.SID, error) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	return user.User.Sid, nil
}

// privateAttributes returns an access control list that admits only this user and the system, and
// inherits nothing from the directory. flags are the flags of its entries, in SDDL.
func privateAttributes(flags string) (*windows.SecurityAttributes, error) {
	user, err := currentUser()
	if err != nil {
		return nil, err
	}
	descriptor, err := windows.SecurityDescriptorFromString(fmt.Sprintf("D:P(A;%[1]s;FA;;;%[2]s)(A;%[1]s;FA;;;SY)", flags, user))
	if err != nil {
		return nil, err
	}
	return &windows.SecurityAttributes{Length: uint32(unsafe.Sizeof(windows.SecurityAttributes{})), SecurityDescriptor: descriptor}, nil
}

// checkPrivate refuses a file or directory to which another user has access. The system and the
// administrators count as root does on Linux.
func checkPrivate(op, path string, _ fs.FileInfo) error {
	user, err := currentUser()
	if err != nil {
		return fail(op, err)
	}
	trusted := func(sid *windows.SID) bool {
		return sid.Equals(user) || sid.IsWellKnown(windows.WinLocalSystemSid) || sid.IsWellKnown(windows.WinBuiltinAdministratorsSid) ||
			sid.IsWellKnown(windows.WinCreatorOwnerSid) || sid.IsWellKnown(windows.WinCreatorOwnerRightsSid)
	}
	descriptor, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.OWNER_SECURITY_INFORMATION|windows.DACL_SECURITY_INFORMATION)
	if err != nil {
		return fail(op, err)
	}
	if owner, _, err := descriptor.Owner(); err != nil || owner == nil || !trusted(owner) {
		return warden.Hint(warden.Errorf(warden.CodePermissions, op, "it belongs to another user"),
			`takeown /f "`+path+`"; if others could read it, replace what it holds`)
	}
	list, _, err := descriptor.DACL()
	if err != nil || list == nil {
		return warden.Hint(warden.Errorf(warden.CodePermissions, op, "it has no access control list: other users may have read it"),
			"keep it in your profile on an NTFS drive; if others could read it, replace what it holds")
	}
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if err := windows.GetAce(list, i, &entry); err != nil {
			return fail(op, err)
		}
		if sid := (*windows.SID)(unsafe.Pointer(&entry.SidStart)); entry.Header.AceType == windows.ACCESS_ALLOWED_ACE_TYPE && !trusted(sid) {
			return warden.Hint(warden.Errorf(warden.CodePermissions, op, "its access control list admits %s: other users may have read it", sid),
				fmt.Sprintf(`icacls "%s" /inheritance:r /grant:r *%s:F /remove:g *%s; if others could read it, replace what it holds`, path, user, sid))
		}
	}
	return nil
}

// ProtectNewDisk does nothing, because Windows has no modes.
func ProtectNewDisk(string) {}
