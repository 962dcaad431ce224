package mounts

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/internal/thread"
)

// IDs says which uid and gid of the node a mount shows for each that is on the disk. The zero value changes none.
type IDs struct{ UIDs, GIDs IDMap }

// IDMap has in each range, as ContainerID, the first id on the disk, and as HostID the one that is seen.
type IDMap []syscall.SysProcIDMap

// Who has a task's files on the disk.
const (
	Stranger = 60099 // a task with strict confinement whose image names no user: nobody whom an image knows
	Nobody   = 65534 // root of such a task, in the files of the node itself
)

// AllIDs maps each id to itself.
func AllIDs() IDs {
	all := IDMap{{Size: 1<<32 - 1}}
	return IDs{all, all}
}

// Exchange returns the ids with two on the disk changed for each other. Pure.
func (ids IDs) Exchange(a, b int) IDs { return IDs{ids.UIDs.exchange(a, b), ids.GIDs.exchange(a, b)} }

func (m IDMap) exchange(a, b int) IDMap {
	seen := map[int]int{a: m.Host(b), b: m.Host(a)}
	cuts := []int{a, a + 1, b, b + 1}
	slices.Sort(cuts)
	var out IDMap
	for _, r := range m {
		for _, cut := range append(slices.Clone(cuts), r.ContainerID+r.Size) {
			size := min(cut, r.ContainerID+r.Size) - r.ContainerID
			if size <= 0 {
				continue
			}
			part := syscall.SysProcIDMap{ContainerID: r.ContainerID, HostID: r.HostID, Size: size}
			if id, ok := seen[part.ContainerID]; ok {
				part.HostID = id
			}
			out = append(out, part)
			r.ContainerID, r.HostID, r.Size = r.ContainerID+size, r.HostID+size, r.Size-size
		}
	}
	return out
}

// Host returns the id that is seen for one on the disk; one that is not in the map stays. Pure.
func (m IDMap) Host(disk int) int {
	for _, r := range m {
		if n := disk - r.ContainerID; n >= 0 && n < r.Size {
			return r.HostID + n
		}
	}
	return disk
}

// Disk returns the uid and gid that a file needs on the disk for these to be seen; those that are not in the map stay. Pure.
func (ids IDs) Disk(uid, gid int) (int, int) { return ids.UIDs.disk(uid), ids.GIDs.disk(gid) }

func (m IDMap) disk(host int) int {
	for _, r := range m {
		if n := host - r.HostID; n >= 0 && n < r.Size {
			return r.ContainerID + n
		}
	}
	return host
}

// userns returns a user namespace with these ids, for mount_setattr(2). It lives as long as the file is open. The process that it is made for never runs
// an instruction: it stops at its exec, and is killed.
func (ids IDs) userns() (ns *os.File, err error) {
	err = thread.Run(func() error { // the tracer is a thread
		pid, err := syscall.ForkExec("/proc/self/exe", []string{"warden"}, &syscall.ProcAttr{Env: []string{}, Sys: &syscall.SysProcAttr{
			Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids.UIDs, GidMappings: ids.GIDs, GidMappingsEnableSetgroups: true, Ptrace: true, Pdeathsig: unix.SIGKILL}})
		if err != nil {
			return fmt.Errorf("making a user namespace: %w", err)
		}
		wait := func() error {
			for {
				if _, err := syscall.Wait4(pid, nil, 0, nil); !errors.Is(err, unix.EINTR) {
					return err
				}
			}
		}
		if err = wait(); err == nil {
			ns, err = os.Open(fmt.Sprintf("/proc/%d/ns/user", pid))
		}
		return errors.Join(err, unix.Kill(pid, unix.SIGKILL), wait())
	})
	return ns, err
}
