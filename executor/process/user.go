package process

import (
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

// user is whom a program of an image starts as, with ids as the task sees them.
type user struct {
	UID, GID int
	Groups   []uint32
	Home     string
}

// become takes the user's ids, for all of this process.
func (u user) become() error {
	groups := make([]int, len(u.Groups))
	for i, g := range u.Groups {
		groups[i] = int(g)
	}
	return errors.Join(syscall.Setgroups(groups), syscall.Setresgid(u.GID, u.GID, u.GID), syscall.Setresuid(u.UID, u.UID, u.UID))
}

// stranger is the user of strict confinement where neither service nor image names one: nobody whom an image knows, so that entrypoints do not
// take it for root.
var stranger = user{UID: mounts.Stranger, GID: mounts.Stranger, Home: "/tmp"}

// usersMax bounds what is read of an image's passwd and group.
const usersMax = 4 << 20

// findUser returns the user that text names, as NAME or UID with :GROUP or :GID behind it, in an image whose root is the directory root. groups are
// further ones. Errors: CodeInvalid for one that the image or the task does not have.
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

// userOf is findUser on the contents of passwd(5) and group(5). A user without :GROUP is in all groups that list it. Pure.
func userOf(passwd, group, text string, groups []string) (user, error) {
	name, groupName, hasGroup := strings.Cut(text, ":")
	if name == "" {
		name = "0"
	}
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

// readInside reads a file of an image. A link of the image leads to places of the image. What is not there is empty.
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
