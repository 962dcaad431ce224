package daemon

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"slices"

	"warden"
	"warden/api"
	"warden/ca"
)

// The code that reads a file of the state directory detects damage to that file. The functions here
// detect missing files, and tell the operator what to do in both cases. Three rules distinguish a
// lost file from a file that a crash has left unwritten:
//
//   - The key file may be missing only while unfinishedFile exists, or while the node has no
//     certificate file, no replicated state and no tasks.
//   - A manager's log may be missing only while newManagerFile exists.
//   - A worker's list of managers is written before its key file, so it may never be missing.

// has reports whether the named file or folder exists in the state directory. A file that cannot be
// looked up counts as present, so that the code that reads the file reports the error.
func (s stateDir) has(name string) bool {
	_, err := os.Lstat(s.file(name))
	return !errors.Is(err, fs.ErrNotExist)
}

// orphaned returns CodeCorrupt if the key file is missing although the node had one. The file may
// be on a disk that is not mounted, and a wipe would lose the state and the tasks.
func (s stateDir) orphaned() error {
	if s.has(unfinishedFile) {
		return nil
	}
	held, err := holdsTasks(s.file(tasksDir))
	if err != nil {
		return warden.Recode(warden.CodeInternal, "looking for tasks", err)
	}
	replica, _ := os.ReadDir(s.file(raftDir))
	var found string
	switch {
	case held:
		found = s.file(tasksDir) + " has tasks"
	case len(replica) > 0:
		found = s.file(raftDir) + " has the state of a cluster"
	case s.has(certFile):
		found = s.file(certFile) + " has the certificate of a node"
	default:
		return nil
	}
	return s.advise(warden.Errorf(warden.CodeCorrupt, "reading "+s.file(keyFile), "the file is missing, but %s", found))
}

// checkLog returns CodeCorrupt if the log of a manager is missing. If the manager started with an
// empty log instead, it would forget its votes and the changes that it has acknowledged.
func (s stateDir) checkLog() error {
	if s.has(logFile) || s.has(newManagerFile) {
		return nil
	}
	return s.advise(warden.Errorf(warden.CodeCorrupt, "opening "+s.file(logFile), "the file is missing, so this manager has lost changes that it acknowledged"))
}

// unusableList returns the error for a list of managers that is missing or damaged.
func (s stateDir) unusableList(role string, why error) error {
	hint := "copy the file from another node of this cluster, and start the daemon again"
	if role == ca.RoleManager {
		hint = "delete the file and start the daemon again: a manager finds the other managers in its state"
	}
	return warden.Hint(warden.Recode(warden.CodeCorrupt, "reading "+s.file(managersFile), why), hint)
}

// advise adds a hint to an error about a damaged key file, log or snapshot. The hint depends on the
// node's role and on whether other managers exist. Other errors stay as they are.
func (s stateDir) advise(err error) error {
	if code := warden.CodeOf(err); code != warden.CodeCorrupt && code != warden.CodeForeign {
		return err
	}
	id, role := s.certified()
	list, _ := readManagers(s.path)
	managers := list.GetManagers()
	others := slices.ContainsFunc(managers, func(m *api.ManagerInfo) bool { return m.NodeId != id })

	const putBack = "if files were moved or their disk is not mounted, put them back. "
	remove := "remove the node for good with `wardenctl node rm --force " + cmp.Or(id, "NODE") + "` on "
	reset := "delete the folder " + s.file(identityDir) + ", create the empty file " + s.file(unfinishedFile) +
		" and start the daemon: it stops this node's tasks and keeps their volumes. Then "
	replace := remove + "another manager. If the others have no majority, run `warden recover` there, " +
		"which loses the changes that they lack. On this host, " + reset + "join the cluster again"
	restore := "move the two folders " + s.file(identityDir) + " and " + s.file(raftDir) + " away and run `warden restore` with the latest backup, " +
		"or replace both with a copy; " +
		"either loses all later changes"
	switch {
	case role == ca.RoleWorker || role == "" && !s.has(raftDir):
		return warden.Hint(err, putBack+"Otherwise "+remove+"a manager. On this host, "+reset+"join the cluster again")
	case id == "" || len(managers) == 0:
		return warden.Hint(err, putBack+"Otherwise, if this is the only manager, "+restore+". If there are other managers, "+replace)
	case others:
		return warden.Hint(err, putBack+"Otherwise replace this manager, and do not restore a backup: "+replace)
	}
	return warden.Hint(err, putBack+"Otherwise, since this is the only manager, "+restore+
		". Without a backup, the cluster is lost: "+reset+"create a new cluster")
}

// certified returns the ID and the role in the node's certificate file, or empty strings. Nothing
// authenticates them, so they serve only for hints.
func (s stateDir) certified() (id, role string) {
	text, _ := os.ReadFile(s.file(certFile))
	block, _ := pem.Decode(text)
	if block == nil {
		return "", ""
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return "", ""
	}
	leaf, err := ca.Read(cert)
	if err != nil {
		return "", ""
	}
	return leaf.NodeID, leaf.Role
}
