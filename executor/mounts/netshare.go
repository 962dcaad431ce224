package mounts

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/confine"
	"warden/executor/internal/taskids"
	"warden/taskspec"
)

// A share is a volume on an NFS server, or the source of a bind mount that the kernel cannot
// id-map, such as NFS, CIFS or FUSE. A volume on a CIFS server stores no ids, and does not count.
// Files on a share get the ids that their task has on the node. If these ids were random as usual,
// the next task could not read the files. A task with a share therefore gets the ids of its
// service, which follow from the service's name and are the same on every node.
//
// The ids of services lie above the random ids, in a range that systemd leaves unused
// (systemd.io/UIDS-GIDS). They are stored on shares, so serviceIDs must never change.
const (
	serviceIDFirst = 0x70000000
	serviceIDSlots = 4094
)

// serviceIDs returns the first of the confine.IDsPerTask ids of a service.
func serviceIDs(service string) uint32 {
	sum := sha256.Sum256([]byte(service))
	return serviceIDFirst + binary.BigEndian.Uint32(sum[:])%serviceIDSlots*confine.IDsPerTask
}

// Shares gives tasks that mount a share the ids of their service, and keeps two services from
// having the same ids at the same time. It is safe for concurrent use once its fields are set.
type Shares struct {
	Node    Node
	Foreign []confine.Range // ids that belong to users of the node
	Logger  *slog.Logger
	// Running returns the services whose running tasks have ids of the slot that begins with base.
	Running func(base uint32) []string

	mu       sync.Mutex // guards starting
	starting []*claim
}

// claim holds the ids of a task that is being started.
type claim struct {
	base    uint32
	service string
}

// Claim returns the first id that a task of the service must have on the node, or 0 if the task is
// to get random ids. The caller calls release once Running knows the task, or its start has failed.
// If the task has bind mounts, Claim starts one short-lived process. Errors: CodeInvalid if the
// task could write to a share and the ids of its service are taken or missing; the error of ctx.
func (s *Shares) Claim(ctx context.Context, service string, p taskspec.Program) (base uint32, release func(), err error) {
	shares, err := s.Node.shares(ctx, p.Mounts)
	if err != nil {
		return 0, func() {}, err
	}
	for _, m := range p.Mounts {
		if m.IsShare() {
			if share, _ := m.Share(); share.Type == taskspec.ShareNFS {
				m.Source = share.String()
				shares = append(shares, m)
			}
		}
	}
	if len(shares) == 0 {
		return 0, func() {}, nil
	}
	mine := &claim{serviceIDs(service), service}
	release = func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.starting = slices.DeleteFunc(s.starting, func(c *claim) bool { return c == mine })
	}
	holder, missing := s.take(mine), taskids.Own().Need(int64(mine.base), confine.IDsPerTask)
	if holder == "" && missing == nil {
		s.Logger.Info("a mount cannot map users, so the task has the ids of its service",
			"service", service, "source", shares[0].Source, "first_id", mine.base)
		return mine.base, release, nil
	}
	release()
	i := slices.IndexFunc(shares, func(m taskspec.Mount) bool { return !m.ReadOnly || m.WritableBelow })
	// A task that cannot write loses no data, and the tasks of an older service have always
	// started.
	if i < 0 || p.Container.Edition < warden.FirstEdition {
		s.Logger.Warn("a mount cannot map users and the ids of the service are taken, so its tasks cannot read each other's private files",
			"service", service, "source", shares[0].Source, "taken_by", cmp.Or(holder, "the host of the daemon's container"))
		return 0, func() {}, nil
	}
	if missing != nil {
		return 0, func() {}, warden.Errorf(warden.CodeInvalid, "mounting "+warden.Clip(shares[i].Target),
			"a file system at or below %s cannot map users, so the service needs fixed uids, but %w", warden.Clip(shares[i].Source), missing)
	}
	return 0, func() {}, warden.Hint(warden.Errorf(warden.CodeInvalid, "mounting "+warden.Clip(shares[i].Target),
		"a file system at or below %s cannot map users, so the service needs the fixed uids from %d on, which %s has on this node", warden.Clip(shares[i].Source), mine.base, holder),
		"the uids follow from the service's name: choose another name, or use --constraint to keep the service off this node")
}

// take records the claim. It returns who else has the ids, or "".
func (s *Shares) take(mine *claim) (holder string) {
	var services []string
	s.mu.Lock()
	for _, c := range s.starting {
		if c.base == mine.base {
			services = append(services, c.service)
		}
	}
	s.starting = append(s.starting, mine)
	s.mu.Unlock()
	// Running comes second, so that a task is not missed while it goes from starting to running.
	for _, service := range append(services, s.Running(mine.base)...) {
		if service != mine.service {
			return "service " + service
		}
	}
	first := int64(mine.base)
	if slices.ContainsFunc(s.Foreign, func(r confine.Range) bool { return first < r.First+r.Count && r.First < first+confine.IDsPerTask }) {
		return "a user in /etc/subuid or /etc/subgid"
	}
	return ""
}

// shares returns the bind mounts that have a share at or below their source. It passes over a
// source that cannot be mounted, which Open then reports.
func (n Node) shares(ctx context.Context, all []taskspec.Mount) ([]taskspec.Mount, error) {
	binds := slices.DeleteFunc(slices.Clone(all), func(m taskspec.Mount) bool { return m.Type != taskspec.MountBind })
	if len(binds) == 0 {
		return nil, nil
	}
	var err error
	done := make(chan struct{})
	go func() { // ends when the file systems have answered, which a lost server can delay
		defer close(done)
		one := IDMap{{HostID: Nobody, Size: 1}}
		userns, failed := IDs{one, one}.userns()
		if failed != nil {
			binds, err = nil, warden.Recode(warden.CodeInternal, "trying the task's bind mounts", failed)
			return
		}
		defer userns.Close()
		binds = slices.DeleteFunc(binds, func(m taskspec.Mount) bool { return !n.isShare(m, int(userns.Fd())) })
	}()
	select {
	case <-done:
		return binds, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// isShare tries to id-map a copy of the bind mount with the user namespace userns.
func (n Node) isShare(m taskspec.Mount, userns int) bool {
	s := &Source{Mount: m}
	err := n.openPath(s)
	defer s.file.Close() // closing a nil file is harmless
	if err != nil || !s.storesFiles() {
		return false
	}
	fd, deep, err := s.clone()
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	return unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH|deep, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(userns)}) != nil
}

// storesFiles reports whether a task could keep data in the source. Sockets and the kernel's own
// file systems keep none.
func (s *Source) storesFiles() bool {
	var fs unix.Statfs_t
	info, err := s.file.Stat()
	if err != nil || !info.IsDir() && !info.Mode().IsRegular() {
		return false
	}
	// A share may refuse the call, and then counts as storing files.
	_ = unix.Fstatfs(int(s.file.Fd()), &fs)
	return !slices.Contains([]int64{unix.PROC_SUPER_MAGIC, unix.SYSFS_MAGIC, unix.CGROUP_SUPER_MAGIC, unix.CGROUP2_SUPER_MAGIC}, int64(fs.Type))
}
