package refresh

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/internal/thread"
	"warden/tmpfsmount"
)

// The files in warden.IdentityDir.
const (
	svidFile    = "svid.pem"
	keyFile     = "key.pem"
	bundleFile  = "bundle.pem"
	companyFile = "company.pem"
	// owedFile names the signal that the program has yet to get. The file is part of a version, so
	// the same rename publishes both, and a full disk cannot stop a renewal.
	owedFile = ".signal"
)

// companyFiles lists the files that a task has only while it has a company certificate.
var companyFiles = []string{companyFile, "company-combined.pem", "company.p12"}

// identityFile is the file in a task's directory that holds the inode of the task's
// warden.IdentityDir. The file is not synced, because no task survives a power loss. Whoever works
// in the folder locks the file.
const (
	identityFile = "identity"
	inodeFormat  = "%d:%d %d\n"
)

// CheckIdentity returns CodeInvalid if a task cannot get the identity, which may be nil. method is
// the result of tmpfsmount.Probe.
func CheckIdentity(id *executor.Identity, method string) error {
	refuse := func(reason, hint string) error {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "checking the task's identity", "%s", reason), hint)
	}
	switch {
	case id == nil:
	case method != tmpfsmount.Detached:
		return refuse("this node cannot build detached mounts", "an identity needs Linux 5.12 or newer; upgrade the node, or keep the service off it with --constraint")
	case id.UID != nil && *id.UID > math.MaxUint16, id.GID != nil && *id.GID > math.MaxUint16:
		return refuse("the owner of the files is out of range", "use a uid and gid below 65536")
	case id.Mode > 0o777:
		return refuse("the mode of the key has more than permission bits", "use a mode such as 0400")
	}
	return nil
}

// NewIdentity builds warden.IdentityDir for the task whose directory is dir, and calls id.Serve.
// The executor must seal the folder, and attach it with mounts.Targets.AttachIdentity.
func NewIdentity(dir string, id *executor.Identity) (tmpfsmount.Folder, error) {
	const op = "giving the task its identity"
	var folder tmpfsmount.Folder
	first := id.Files()
	err := withFiles(first, tmpfsmount.File{Mode: id.Mode}, func(files []tmpfsmount.File) (err error) {
		folder, err = tmpfsmount.NewFolder(files)
		return err
	})
	if err != nil {
		return folder, warden.Wrap(op, err)
	}
	var st unix.Statx_t
	if err = unix.Statx(int(folder.Mount.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_INO, &st); err == nil {
		err = os.WriteFile(filepath.Join(dir, identityFile), fmt.Appendf(nil, inodeFormat, st.Dev_major, st.Dev_minor, st.Ino), 0o600)
	}
	var listener *os.File
	if err == nil {
		listener, err = folder.Listen(filepath.Base(warden.IdentitySocket))
	}
	if err != nil {
		folder.Mount.Close()
		return tmpfsmount.Folder{}, warden.Recode(warden.CodeInternal, op, err)
	}
	watch(first, folder.Current())
	id.Serve(listener)
	return folder, nil
}

// watch calls files.Watch with the version in dir.
func watch(files executor.IdentityFiles, dir string) {
	if files.Watch != nil {
		files.Watch(executor.IdentityVersion{Dir: dir, SVID: files.SVID, Bundle: files.Bundle})
	}
}

// withFiles calls write with the files of an identity. All have the owner of key, and those that
// hold the key have its mode.
func withFiles(id executor.IdentityFiles, key tmpfsmount.File, write func([]tmpfsmount.File) error) error {
	key.Name, key.Data = keyFile, id.Key
	public := func(name string, data []byte) tmpfsmount.File {
		return tmpfsmount.File{Name: name, UID: key.UID, GID: key.GID, Mode: 0o444, Data: sensitive.New(slices.Clone(data))}
	}
	files := []tmpfsmount.File{key, public(svidFile, id.SVID), public(bundleFile, id.Bundle)}
	if len(id.Company) > 0 {
		files = append(files, public(companyFile, id.Company))
	}
	files = append(files, tokenFiles(id, key)...)
	if id.Derive == nil {
		return write(files)
	}
	derived, err := id.Derive(id)
	if err != nil {
		return err
	}
	for _, d := range derived {
		defer d.Data.Wipe()
		file := key
		if file.Name, file.Data = d.Name, d.Data; d.Public {
			file.Mode = 0o444
		}
		files = append(files, file)
	}
	return write(files)
}

// Identity does the work of executor.Identified for one task. Its methods return CodeNotFound if
// the task has no identity, and CodeConflict if the task has moved warden.IdentityDir.
type Identity struct {
	Dir string // the task's directory
	// WithInit calls f with the task's process 1, unless the task has ended.
	WithInit func(f func(Init) error) error
}

// Resume implements ResumeIdentity. For a task without an identity, the cost is one system call.
func (i Identity) Resume(ctx context.Context) (files executor.IdentityFiles, listener *os.File, err error) {
	err = i.withFolder(ctx, func(_ Init, folder tmpfsmount.Folder) (err error) {
		if files, _, err = readIdentity(folder); err == nil {
			listener, err = folder.Listen(filepath.Base(warden.IdentitySocket))
		}
		return err
	})
	if listener == nil {
		files.Key.Wipe()
		return executor.IdentityFiles{}, nil, warden.Wrap("resuming the task's identity", cmp.Or(err, warden.Errorf(warden.CodeNotFound, "", "the task has ended")))
	}
	return files, listener, nil
}

// Renew implements RenewIdentity. The call can be retried after any error.
func (i Identity) Renew(ctx context.Context, files executor.IdentityFiles, signal string) error {
	err := i.withFolder(ctx, func(init Init, folder tmpfsmount.Folder) error {
		owed, err := update(folder, files, signal)
		if err != nil || owed == "" {
			return err
		}
		notes, err := folder.Notes()
		if err != nil {
			return err
		}
		if err := tell(ctx, init, []string{owed}, notes); err != nil {
			return warden.Wrap("signalling the program", err)
		}
		return folder.Remove(owedFile)
	})
	if warden.CodeOf(err) == warden.CodeNotFound {
		// A task that has been removed has no directory any more, which is not an error.
		err = i.WithInit(func(Init) error { return err })
	}
	return warden.Wrap("renewing the task's identity", err)
}

// Visit implements VisitIdentity.
func (i Identity) Visit(ctx context.Context, f func(current executor.IdentityVersion, notes string) error) error {
	return i.withFolder(ctx, func(_ Init, folder tmpfsmount.Folder) error {
		svid, svidErr := readPublic(folder, svidFile)
		bundle, bundleErr := readPublic(folder, bundleFile)
		notes, err := folder.Notes()
		if err := cmp.Or(svidErr, bundleErr, err); err != nil {
			return err
		}
		return f(executor.IdentityVersion{Dir: folder.Current(), SVID: svid, Bundle: bundle}, notes)
	})
}

// update puts the files into the folder, unless they are there already. It returns the signal that
// the program has yet to get, or "".
func update(folder tmpfsmount.Folder, files executor.IdentityFiles, signal string) (owed string, err error) {
	has, key, err := readIdentity(folder)
	defer has.Key.Wipe()
	if err != nil {
		return "", err
	}
	earlier, err := readOptional(folder, owedFile)
	if err != nil {
		return "", err
	}
	sameCerts := bytes.Equal(has.SVID, files.SVID) && bytes.Equal(has.Company, files.Company)
	same := !files.Again && sameCerts && bytes.Equal(has.Bundle, files.Bundle)
	err = has.Key.Use(func(old []byte) error {
		return files.Key.Use(func(b []byte) error { same = same && bytes.Equal(old, b); return nil })
	})
	if err != nil || same && sameTokens(has, files) {
		return string(earlier), err
	}
	if owed = string(earlier); !same {
		owed = cmp.Or(signal, owed)
	}
	return owed, withFiles(files, key, func(all []tmpfsmount.File) error {
		if len(files.Company) == 0 {
			if err := folder.Omit(companyFiles); err != nil {
				return err
			}
		}
		// A task lacks the links to the files that it did not have at its start.
		if err := folder.Link(all); err != nil {
			return err
		}
		all = append(all, tmpfsmount.File{Name: owedFile, Mode: 0o444, Data: sensitive.New([]byte(owed))})
		return folder.UpdateAfter(all, func(dir string) { watch(files, dir) })
	})
}

// readIdentity returns the current files, and the key with its owner and mode. The caller must wipe
// files.Key, even after an error.
func readIdentity(folder tmpfsmount.Folder) (files executor.IdentityFiles, key tmpfsmount.File, err error) {
	svid, svidErr := readPublic(folder, svidFile)
	bundle, bundleErr := readPublic(folder, bundleFile)
	company, companyErr := readOptional(folder, companyFile)
	key, err = folder.Read(keyFile)
	files = executor.IdentityFiles{SVID: svid, Bundle: bundle, Key: key.Data, Company: company}
	tokensErr := readTokens(folder, &files)
	return files, key, cmp.Or(svidErr, bundleErr, companyErr, err, tokensErr)
}

// readPublic returns the content of a file that need not be wiped.
func readPublic(folder tmpfsmount.Folder, name string) (data []byte, err error) {
	f, err := folder.Read(name)
	if err == nil {
		err = f.Data.Use(func(b []byte) error { data = slices.Clone(b); return nil })
	}
	return data, err
}

// readOptional is like readPublic, but returns nil for a file that does not exist.
func readOptional(folder tmpfsmount.Folder, name string) ([]byte, error) {
	data, err := readPublic(folder, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// withFolder calls f with a writable mount of the task's folder, unless the task has ended. The
// calls for one task take turns.
func (i Identity) withFolder(ctx context.Context, f func(Init, tmpfsmount.Folder) error) error {
	record, err := os.Open(filepath.Join(i.Dir, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return warden.Errorf(warden.CodeNotFound, "", "the task has no identity")
	} else if err != nil {
		return warden.Recode(warden.CodeInternal, "", err)
	}
	defer record.Close()
	for errors.Is(unix.Flock(int(record.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK) {
		if !warden.Sleep(ctx, startWait) {
			return ctx.Err()
		}
	}
	return i.WithInit(func(init Init) error {
		var root inode
		if _, err := fmt.Fscanf(record, inodeFormat, &root.major, &root.minor, &root.number); err != nil {
			return warden.Hint(warden.Errorf(warden.CodeCorrupt, "reading "+record.Name(), "%w", err), "`wardenctl service update --force SERVICE` replaces the task")
		}
		folder, err := reopen(init.FD, root)
		if errors.Is(err, unix.ESRCH) {
			return nil // The task has just ended.
		} else if err != nil {
			return err
		}
		defer folder.Mount.Close()
		return f(init, folder)
	})
}

// reopen returns a writable mount of the task's warden.IdentityDir, if that path still leads to the
// inode root. No other file system has the same device number while the task has the mount.
func reopen(pidfd int, root inode) (folder tmpfsmount.Folder, err error) {
	err = thread.Inside(pidfd, func() error {
		at, err := find(warden.IdentityDir)
		if err != nil {
			return err
		}
		defer at.close()
		if at.inode != root || !at.isSealed() {
			return misplaced(warden.IdentityDir, errOther)
		}
		folder, err = tmpfsmount.ReopenFolder(at.entry)
		return err
	})
	return folder, err
}
