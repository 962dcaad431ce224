package bed

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"warden/taskspec"
)

// A ProcessRow is a row of the table of processes in docs/secure/security.md.
type ProcessRow struct{ Process, User, Capabilities, Filter, Files string }

// ProcessTable reads the table of processes. root is the top of the source tree.
func ProcessTable(root string) (rows []ProcessRow, err error) {
	page, err := os.ReadFile(filepath.Join(root, "docs/secure/security.md"))
	_, table, found := strings.Cut(string(page), "\n| process | user | capabilities | filter | files |")
	if !found {
		return nil, errors.Join(err, errors.New("security.md has no table of processes"))
	}
	table, _, _ = strings.Cut(table, "\n\n")
	for _, line := range strings.Split(table, "\n")[2:] {
		cells := strings.Split(strings.TrimPrefix(line, "| "), " | ")
		rows = append(rows, ProcessRow{cells[0], cells[1], cells[2], cells[3], cells[4]})
	}
	return rows, nil
}

// MatchProcesses returns the rows that describe the host's processes of Warden. It returns an error
// for each process that no row describes.
func (h *Host) MatchProcesses(table []ProcessRow) (matched []ProcessRow, failed error) {
	// The host's process 1 shows which capabilities and filters the machine itself dictates.
	machine := readStatus(filepath.Join(h.Root(), "proc/1"))
	all, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*"))
	for _, dir := range all {
		line, _ := os.ReadFile(dir + "/cmdline") // the process may have ended
		args := strings.Split(string(line), "\x00")
		if len(args) < 2 || !strings.HasPrefix(args[1], "internal-") && filepath.Base(args[0]) != "warden" {
			continue
		}
		threads, _ := filepath.Glob(dir + "/task/*")
		for _, thread := range threads {
			status, files := readStatus(thread), h.filesOf(thread)
			i := slices.IndexFunc(table, func(r ProcessRow) bool {
				return strings.Contains(r.Process, "`"+args[1]+"`") && strings.HasPrefix(r.Files, files) && r.describes(status, machine)
			})
			if i < 0 {
				failed = errors.Join(failed, fmt.Errorf("no row describes %s on %s: uid %s, capabilities %s, %s filters, files: %s",
					args[1], h.Name, status["Uid"], status["CapPrm"], status["Seccomp_filters"], files))
				break
			}
			matched = append(matched, table[i])
		}
	}
	return matched, failed
}

// readStatus returns the fields of the file status of a process or thread.
func readStatus(dir string) map[string]string {
	text, _ := os.ReadFile(dir + "/status")
	fields := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}
	return fields
}

// filesOf describes the root directory of a thread in the words of the table.
func (h *Host) filesOf(thread string) string {
	entries, err := os.ReadDir(thread + "/root")
	target, _ := os.Readlink(thread + "/root")
	_, noKey := os.Stat(filepath.Join(thread, "root", h.state, "identity/node.key"))
	switch {
	case err != nil:
		return err.Error()
	case len(entries) == 0:
		return "none"
	case noKey == nil:
		return "the host's"
	case filepath.Dir(target) == filepath.Join(h.state, "tasks"):
		return "its task's folder"
	}
	return "the task's"
}

var capabilityName = regexp.MustCompile("`([A-Z_]+)`")

func (r ProcessRow) describes(status, machine map[string]string) bool {
	var listed uint64
	for _, name := range capabilityName.FindAllStringSubmatch(r.Capabilities, -1) {
		listed |= 1 << taskspec.CapabilityNumber(name[1])
	}
	if strings.HasPrefix(r.Capabilities, "all but") {
		listed = ^listed
	}
	has, _ := strconv.ParseUint(status["CapPrm"], 16, 64)
	possible, _ := strconv.ParseUint(machine["CapPrm"], 16, 64)
	uids := slices.Compact(strings.Fields(status["Uid"]))
	if len(uids) != 1 || strings.HasPrefix(r.Filter, "none") != (status["Seccomp_filters"] == machine["Seccomp_filters"]) {
		return false
	}
	switch r.User {
	case "the task's": // The suite in executor/conformance checks a task's user and capabilities.
		return true
	case "its account":
		return uids[0] != "0" && has == listed
	}
	return uids[0] == strings.Replace(r.User, "root", "0", 1) && has == listed&possible
}
