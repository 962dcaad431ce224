package process

import (
	"cmp"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/confine"
	"warden/executor/mounts"
)

// user is the user that an image's program starts as. The ids are those inside the task.
type user struct {
	UID, GID int
	Groups   []uint32
	Home     string
}

// become switches all threads of this process to the user's uid, gid and groups.
func (u user) become() error {
	groups := make([]int, len(u.Groups))
	for i, g := range u.Groups {
		groups[i] = int(g)
	}
	return errors.Join(syscall.Setgroups(groups), syscall.Setresgid(u.GID, u.GID, u.GID), syscall.Setresuid(u.UID, u.UID, u.UID))
}

// stranger is the user of a strictly confined task if neither the service nor the image names one.
// No image is expected to know this uid, so entrypoint scripts do not mistake it for root.
var stranger = user{UID: mounts.Stranger, GID: mounts.Stranger, Home: "/tmp"}

// usersMax is the limit for reading an image's /etc/passwd or /etc/group, in bytes.
const usersMax = 4 << 20

// findUser looks up a user in the image whose root directory is root. text is a NAME or UID,
// optionally followed by :GROUP or :GID. groups lists additional groups. Errors: CodeInvalid if the
// image has no such user or group, or if an id is outside the task's range.
func findUser(root *os.File, text string, groups []string) (user, error) {
	passwd, err := readInside(root, "etc/passwd")
	if err != nil {
		return user{}, err
	}
	group, err := readInside(root, "etc/group")
	if err != nil {
		return user{}, err
	}
	return userOf(passwd, group, text, groups)
}

// userOf implements findUser, given the contents of passwd(5) and group(5). If text has no :GROUP,
// the user joins every group that lists the user as a member.
func userOf(passwd, group, text string, groups []string) (user, error) {
	name, groupName, hasGroup := strings.Cut(text, ":")
	name = cmp.Or(name, "0")
	u := user{UID: -1, Home: "/"}
	login := ""
	for line := range strings.Lines(passwd) { // name:password:uid:gid:comment:home:shell
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) < 6 || f[0] != name && f[2] != name {
			continue
		}
		uid, uidErr := strconv.Atoi(f[2])
		gid, gidErr := strconv.Atoi(f[3])
		if errors.Join(uidErr, gidErr) == nil {
			u.UID, u.GID, login = uid, gid, f[0]
			if f[5] != "" {
				u.Home = f[5]
			}
			break
		}
	}
	if u.UID < 0 {
		uid, err := strconv.Atoi(name)
		if err != nil {
			return user{}, warden.Errorf(warden.CodeInvalid, "finding the task's user", "the image has no user %.100q", name)
		}
		u.UID = uid
	}
	gidOf := func(name string) (int, error) {
		for line := range strings.Lines(group) { // name:password:gid:members
			f := strings.Split(strings.TrimSpace(line), ":")
			if len(f) > 2 && f[0] == name {
				return strconv.Atoi(f[2])
			}
		}
		gid, err := strconv.Atoi(name)
		if err != nil {
			return 0, warden.Errorf(warden.CodeInvalid, "finding the task's user", "the image has no group %.100q", name)
		}
		return gid, nil
	}
	var further []int
	if hasGroup {
		gid, err := gidOf(groupName)
		if err != nil {
			return user{}, err
		}
		u.GID = gid
	} else if login != "" {
		for line := range strings.Lines(group) {
			f := strings.Split(strings.TrimSpace(line), ":")
			if len(f) > 3 && slices.Contains(strings.Split(f[3], ","), login) {
				if gid, err := strconv.Atoi(f[2]); err == nil {
					further = append(further, gid)
				}
			}
		}
	}
	for _, g := range groups {
		gid, err := gidOf(g)
		if err != nil {
			return user{}, err
		}
		further = append(further, gid)
	}
	for _, id := range append([]int{u.UID, u.GID}, further...) {
		if id < 0 || id >= confine.IDsPerTask {
			return user{}, warden.Errorf(warden.CodeInvalid, "finding the task's user", "uid or gid %d is not below %d", id, confine.IDsPerTask)
		}
	}
	for _, gid := range further {
		u.Groups = append(u.Groups, uint32(gid))
	}
	return u, nil
}

// readInside reads a file of an image and resolves symlinks inside the image. It returns "" if the
// file is missing or is not a regular file.
func readInside(root *os.File, path string) (string, error) {
	fd, err := unix.Openat2(int(root.Fd()), path, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
		return "", nil
	}
	if err != nil {
		return "", warden.Recode(warden.CodeInternal, "reading "+path+" of the image", err)
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return "", nil
	}
	b, err := io.ReadAll(io.LimitReader(f, usersMax))
	return string(b), warden.Recode(warden.CodeInternal, "reading "+path+" of the image", err)
}
