package sandbox

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"warden"
)

// faults holds an error for each *Kind whose latest child was not fully confined, and for each
// *Supervisor whose children keep failing. It belongs to the process, so that no caller of Start
// can forget to report.
var faults sync.Map

// setFault records a fault, or removes it if err is nil.
func setFault(of any, err error) {
	if err == nil {
		faults.Delete(of)
	} else {
		faults.Store(of, err)
	}
}

// Faults returns what is wrong with the children of this process, sorted by text.
func Faults() (all []error) {
	for _, err := range faults.Range {
		all = append(all, err.(error))
	}
	slices.SortFunc(all, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return all
}

// IsFailing reports whether a fault is about children that do not work. All other faults are about
// children that work, but are not fully confined.
func IsFailing(fault error) bool { return warden.CodeOf(fault) == warden.CodeUnavailable }

func (k *Kind) unconfined(why string) error {
	return fmt.Errorf("the process of %s is not fully confined: %s", k.Name, why)
}

// SharedUser returns the reason if the child runs as nobody instead of its own user.
func (c *Child) SharedUser() error {
	if !hasLine(statusOf(c.Pid), "Uid", uids(nobody)) {
		return nil
	}
	return fmt.Errorf("the daemon's user namespace lacks the uid or gid %d", c.kind.User)
}

// Check returns an error if a child that another process has started lacks the kind's user, has a
// capability, has no filter, or sees the files or the processes of the host.
func (k *Kind) Check(pid int) error {
	switch status := statusOf(pid); {
	case !hasLine(status, "Uid", uids(k.User)):
		return k.unconfined(fmt.Sprintf("it does not have the uid %d", k.User))
	case !hasLine(status, "CapPrm", "0000000000000000"):
		return k.unconfined("it has capabilities")
	case !hasLine(status, "Seccomp", "2"):
		return k.unconfined("it has no seccomp filter")
	case shares(pid, "root"), shares(pid, "ns/pid"):
		return k.unconfined("it sees the files or the processes of the host")
	}
	return nil
}

// shares reports whether a link in /proc has the same target for a process as for this one.
func shares(pid int, link string) bool {
	own, _ := os.Stat("/proc/self/" + link)
	other, _ := os.Stat(fmt.Sprintf("/proc/%d/%s", pid, link))
	return os.SameFile(own, other)
}

// statusOf returns the status file of a process (proc_pid_status(5)), or "" if it has ended.
func statusOf(pid int) string {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	return string(text)
}

func hasLine(status, field, value string) bool {
	return strings.Contains(status, "\n"+field+":\t"+value+"\n")
}

// uids returns the value of the field Uid for a process that has only one uid.
func uids(id int) string { return fmt.Sprintf("%d\t%[1]d\t%[1]d\t%[1]d", id) }
